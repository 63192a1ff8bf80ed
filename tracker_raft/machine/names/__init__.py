"""Names, their versions and tags, and names that are bound to an origin. Pure."""
