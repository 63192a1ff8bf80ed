"""What all child processes of a benchmark share, also those in the Python of a rival."""

import json

PIECE_BYTES = 512 * 1024
HOST = "127.0.0.1"


def say(**values: object) -> None:
    """One line for the parent, at once."""
    print(json.dumps(values), flush=True)
