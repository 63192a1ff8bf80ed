"""Benchmarks of the peers: downloads, small files, deltas, origins, gateways and rollouts."""
