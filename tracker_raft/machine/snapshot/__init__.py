"""Snapshots of the state, and its hash. Pure."""
