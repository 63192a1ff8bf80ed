"""The operations as methods of the client, one module for each subject."""
