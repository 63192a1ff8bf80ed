"""Which hosts should have which names, and how far they are. Pure."""
