"""Deprecated fields of :class:`~peer.limits.PeerLimits`, which are constants now. Pure.

A value that a program still gives goes into ``PeerLimits.former``. The user of the constant looks
there first: ``former.get("ahead_s", AHEAD_S)``.
"""

from __future__ import annotations

import functools
import inspect
import warnings
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, TypeVar

from tracker_raft.config import KIB, MIB

Former = Mapping[str, Any]
NONE: Former = MappingProxyType({})
DEFAULTS: Former = {
    "frame_bytes_max": 64 * KIB,
    "run_pieces_max": 64,
    "run_bytes_max": 16 * MIB,
    "run_bytes_target": 2 * MIB,
    "run_bytes_first": 512 * KIB,
    "run_s": 0.15,
    "ahead_s": 0.4,
    "requests_in_flight_max": 8,
    "requests_in_flight_crowd": 3,
    "requests_in_flight_spared": 1,
    "requests_queued_max": 64,
    "steal_factor": 4.0,
    "steal_after_s": 0.25,
    "endgame_bytes_max": 4 * MIB,
    "manifest_wait_s": 1.0,
    "slot_idle_s": 1.0,
    "slot_turn_s": 10.0,
    "turns_max": 4,
    "turn_s": 0.2,
    "tell_interval_s": 0.05,
    "open_files_max": 128,
    "hello_timeout_s": 5.0,
    "far_peers_min": 2,
    "idle_close_s": 20.0,
    "connections_per_peer": 2,
    "many_peers": 4,
    "ask_interval_min_s": 0.1,
    "retry_min_s": 0.25,
    "retry_max_s": 5.0,
    "grace_s": 1.0,
}

_Class = TypeVar("_Class", bound=type)


def with_former_fields(cls: _Class) -> _Class:
    """Let a dataclass with the field ``former_fields`` take and show those of :data:`DEFAULTS`."""
    target: Any = cls
    init = target.__init__

    @functools.wraps(init)
    def take(self: object, *args: Any, **given: Any) -> None:
        old = {name: given.pop(name) for name in DEFAULTS.keys() & given.keys()}
        for name in old:
            warnings.warn(f"PeerLimits({name}=) is deprecated", DeprecationWarning, stacklevel=2)
        merged = dict(given.pop("former_fields", ())) | old
        init(self, *args, **given, former_fields=tuple(sorted(merged.items())))

    def show(self: Any, name: str) -> Any:
        warnings.warn(f"PeerLimits.{name} is deprecated", DeprecationWarning, stacklevel=2)
        return self.former.get(name, DEFAULTS[name])

    signature, keyword = inspect.signature(init), inspect.Parameter.KEYWORD_ONLY
    added = [inspect.Parameter(name, keyword, default=value) for name, value in DEFAULTS.items()]
    target.__init__ = take
    target.__init__.__signature__ = signature.replace(
        parameters=[*signature.parameters.values(), *added]
    )
    for name in DEFAULTS:
        setattr(cls, name, property(functools.partial(show, name=name), doc="Deprecated."))
    return cls
