"""Describes the certificate authority of a cluster. Pure."""

from __future__ import annotations

from datetime import datetime

from tracker_raft.client.results import AuthorityState
from tracker_raft.protocol.operation import ID_CHARS
from tracker_raft.support.output.units import duration


def authority_text(state: AuthorityState, now: datetime) -> str:
    """Return a line that says how long the certificate authority is valid, and how far its
    replacement is."""
    days = (datetime.fromisoformat(state.ends) - now).days
    text = f"authority: {state.id[:ID_CHARS]}, valid for {days} more days"
    if state.lacking:
        text = f"new authority: {state.id[:ID_CHARS]}, not used until {', '.join(state.lacking)} "
        return text + ("have it" if len(state.lacking) > 1 else "has it")
    if state.earlier_s is not None:
        text += f"; earlier ones are accepted for {duration(state.earlier_s)} more"
        text += f", and {state.clients} clients still depend on them" if state.clients else ""
    return text
