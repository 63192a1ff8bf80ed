"""Seeders that send a fixed number of runs at a time, whatever they measure."""

from types import SimpleNamespace

from tuning import tune

from peer.transfer.upload import send_queue


def fix_uplink(monkeypatch, *, runs, late_s):
    """Seeders that start from now on send ``runs`` at a time, and each counts for ``late_s``."""
    fixed = SimpleNamespace(
        runs_at_once=runs, measured=lambda *_, **__: None, late_share_s=lambda size: 0.0
    )
    monkeypatch.setattr(send_queue, "Uplink", lambda: fixed)
    monkeypatch.setattr(send_queue, "SENDING_MIN", runs)
    tune(monkeypatch, turn_s=late_s)
