"""Keeps the deprecated fields of :class:`~peer.limits.PeerLimits` working. Pure.

Programs could once set the numbers that :class:`~peer.limits.Tuning` holds now, and some still do.
:func:`with_former_fields` lets ``PeerLimits`` accept and show those numbers, and :func:`resolve`
puts them into a ``Tuning``. The rest of the peer reads the ``Tuning`` alone.
"""

from __future__ import annotations

import dataclasses
import functools
import inspect
import warnings
from collections.abc import Callable, Mapping
from typing import Any, TypeVar, cast

from tracker_raft.support.deprecated import caller
from tracker_raft.support.structs import wrap_init

Former = Mapping[str, Any]
NAMES = (
    "frame_bytes_max",
    "run_pieces_max",
    "run_bytes_max",
    "run_bytes_target",
    "run_bytes_first",
    "run_s",
    "ahead_s",
    "requests_in_flight_max",
    "requests_in_flight_crowd",
    "requests_in_flight_spared",
    "requests_queued_max",
    "steal_factor",
    "steal_after_s",
    "endgame_bytes_max",
    "manifest_wait_s",
    "slot_idle_s",
    "slot_turn_s",
    "turns_max",
    "turn_s",
    "tell_interval_s",
    "open_files_max",
    "hello_timeout_s",
    "far_peers_min",
    "idle_close_s",
    "connections_per_peer",
    "many_peers",
    "ask_interval_min_s",
    "retry_min_s",
    "retry_max_s",
    "grace_s",
)
"""The deprecated fields. Each of them is also a field of ``Tuning``, which holds its default."""

Class = TypeVar("Class", bound=type)


def resolve[T](former: Former, defaults: T) -> T:
    """Return the tuning ``defaults`` with the deprecated fields that a program gave.

    A program that gives a number expects the peer to keep to it. So a given number also switches
    off the rules that would adapt it, even if it equals the default.
    """
    if not former:
        return defaults
    usual: Any = defaults
    changes = {name: former[name] for name in NAMES if name in former}
    if "requests_in_flight_max" in former:
        changes.update(grows_with_distance=False, adds_connections=False)
    if "connections_per_peer" in former:
        changes.update(adds_connections=False)
    if "turns_max" in former:
        changes.update(measures_uplink=False, lone_peer_skips_queue=False)
    if "turn_s" in former:
        changes.update(measures_uplink=False)
    if "steal_after_s" in former:
        changes.update(steal_after_pieces=0.0)
    if former.keys() & {"run_s", "run_bytes_target", "run_bytes_max"}:
        changes.update(lengthens_runs=False)
    if "run_bytes_max" in former:  # a peer requests no run that it would refuse to serve
        target = former.get("run_bytes_target", usual.run_bytes_target)
        changes.update(run_bytes_target=min(target, former["run_bytes_max"]))
    resolved: T = dataclasses.replace(usual, **changes)
    return resolved


def with_former_fields(defaults: object) -> Callable[[Class], Class]:
    """Let a dataclass with the field ``former_fields`` take and show those of :data:`NAMES`.

    A field that was not given shows its value in the tuning ``defaults``.
    """
    shown = {name: getattr(defaults, name) for name in NAMES}
    return lambda cls: _add_fields(cls, shown)


def _add_fields[Class: type](cls: Class, defaults: Former) -> Class:
    def show(self: Any, name: str) -> Any:
        warnings.warn(f"PeerLimits.{name} is deprecated", DeprecationWarning, stacklevel=2)
        return self.former.get(name, defaults[name])

    wrap_init(cls, functools.partial(_taking, defaults))
    for name in defaults:
        setattr(cls, name, property(functools.partial(show, name=name), doc="Deprecated."))
    return cls


def _taking(defaults: Former, init: Callable[..., None]) -> Callable[..., None]:
    @functools.wraps(init)
    def take(self: object, *args: Any, **given: Any) -> None:
        old = {name: given.pop(name) for name in defaults.keys() & given.keys()}
        for name in old:
            _, level = caller(1)
            warnings.warn(f"PeerLimits({name}=) is deprecated", DeprecationWarning, level)
        merged = dict(given.pop("former_fields", ())) | old
        init(self, *args, **given, former_fields=tuple(sorted(merged.items())))

    signature, keyword = inspect.signature(init), inspect.Parameter.KEYWORD_ONLY
    added = [inspect.Parameter(name, keyword, default=value) for name, value in defaults.items()]
    cast(Any, take).__signature__ = signature.replace(
        parameters=[*signature.parameters.values(), *added]
    )
    return take
