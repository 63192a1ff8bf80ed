"""Warns before the key of a namespace's owner lapses, as a key does that is not used for weeks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from tracker_raft.admin.doctor.diagnosis import Diagnosis, warning
from tracker_raft.client.results import KeyState
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Forbidden, NotFound, P2PError
from tracker_raft.machine.access.keys import RENEWABLE_MS
from tracker_raft.protocol.access import AccessRole
from tracker_raft.protocol.namespaces import NamespaceRole
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import duration

DAY_S: Final = 86_400.0
WARN_S: Final = 14 * DAY_S


def check_owners(client: TrackerClient) -> list[Diagnosis]:
    """Check the keys of all owners. Only an operator may list keys, so others get no finding."""
    owned: dict[str, list[str]] = {}
    try:
        keys = [one for one in client.certificates() if _is_lapsing(one)] if client.identity else []
        for namespace in client.namespaces() if keys else ():
            with suppress(NotFound):  # it was dissolved meanwhile
                for member in client.namespace_members(namespace.name):
                    if member.role is NamespaceRole.OWNER:
                        owned.setdefault(member.key, []).append(namespace.name)
    except P2PError as error:
        if isinstance(error, Forbidden):
            return []
        why = f"the owners' keys were not checked: {error}"
        return [warning("certificates", why, "an answer", "Run doctor again")]
    return [*judge_owners(keys, owned)]


def judge_owners(
    keys: Iterable[KeyState], owned: Mapping[str, Sequence[str]]
) -> Iterator[Diagnosis]:
    """Yield a warning for each key that lapses soon, or has lapsed, and owns namespaces. Pure."""
    for key in keys:
        if key.key not in owned or not _is_lapsing(key):
            continue
        whose = f"the key of {key.name}, who owns {', '.join(owned[key.key])},"
        if (left_s := _left_s(key)) > 0:
            found = f"{whose} lapses in {duration(left_s)}"
            advice = f"It is renewed when {key.name} runs any command, such as 'p2p-cluster ls'"
        else:
            invite = quoted_command("invite", "--as", key.role, "--name", key.name)
            found = f"{whose} has lapsed"
            advice = (
                f"Send the token from {invite}; joining with it keeps the key and its namespaces"
            )
        yield warning("certificates", found, "a key in use", advice)


def _is_lapsing(key: KeyState) -> bool:
    return not key.revoked and _left_s(key) < WARN_S


def _left_s(key: KeyState) -> float:
    return AccessRole(key.role).days * DAY_S + RENEWABLE_MS / 1000 - key.age_s
