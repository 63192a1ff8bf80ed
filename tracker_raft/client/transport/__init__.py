"""Brings one call to a live tracker: connections, failover, and running each write once."""
