"""Stand-ins for origins, and the peers that read them."""
