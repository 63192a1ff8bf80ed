"""Who may connect and write, what each key may use, and who changed what. Pure."""
