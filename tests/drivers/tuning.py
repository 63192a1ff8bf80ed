"""Changes the numbers by which peers exchange pieces, for one test."""

from peer.limits import DEFAULT_TUNING


def tune(monkeypatch, **numbers):
    """Change these fields of the default ``Tuning``, which all peers of this process share."""
    for name, value in numbers.items():
        assert name in vars(DEFAULT_TUNING), f"Tuning has no field {name}"
        monkeypatch.setitem(vars(DEFAULT_TUNING), name, value)
