"""Which peer serves which content, and contents that no peer serves. Pure."""
