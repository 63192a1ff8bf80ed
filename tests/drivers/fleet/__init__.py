"""Drivers of agents, stores, pushes, rollouts, servers that follow, and Kubernetes."""
