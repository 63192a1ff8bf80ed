"""Drivers of the gateways and the mirrors."""
