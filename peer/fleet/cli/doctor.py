"""The command ``doctor``, with the checks of this user's agent.

The agent's options are not those of the caller, and its store may be in a container. So the running
agent is asked, and its answer is judged.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import click

from peer.fleet.agent_socket.connection import AgentFailed, AgentSilent, LocalAgent
from peer.fleet.agent_socket.health import Sickness, sickness_of
from peer.fleet.agent_socket.location import sockets_of
from peer.fleet.store.disk import DISK
from peer.fleet.store.room import SPARE_INODES
from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.cli import doctor as plain
from tracker_raft.config import Address
from tracker_raft.settings import Settings
from tracker_raft.support.net.own_addresses import leads_to_loopback
from tracker_raft.support.output.units import size

FULL_BYTES: Final = 1_000_000
"""A disk with less free space counts as full."""


def check_agent(settings: Settings) -> list[Diagnosis]:
    """Ask the agent of this user on this machine, and judge its address and its store."""
    for place in sockets_of(settings.agent):
        try:
            found = [*diagnose_agent(LocalAgent(place).about())]
            if sickness_of(place) is Sickness.HANGS:
                cure = "Check that volume, and 'dmesg'. The agent goes on when the disk does"
                found.append(problem("agent store", "its disk takes no writes", "an answer", cure))
            return found
        except AgentSilent as error:
            cure = "Read its log, check the disk of its store, and restart it"
            return [problem("agent", f"{error} at {place}", "an answer", cure)]
        except AgentFailed as error:
            if not isinstance(error.__cause__, OSError):  # else no agent of this user is there
                return [problem("agent", f"{place}: {error}", "an answer", "Read its log")]
    return [ok("agent", "not checked: none was found for this user")]


def diagnose_agent(about: Mapping[str, Any]) -> Iterator[Diagnosis]:
    """Yield the diagnoses of an agent's address and free space, from its reply to ``/agent``. This
    may resolve the trackers' host names."""
    match about:
        case {
            "address": str() | None as address,
            "trackers": list(trackers),
            "store": str(store),
            "store_free_bytes": int(free),
            "store_reserve_bytes": int(reserve),
        }:
            if address is not None:
                yield _address(address, trackers)
            yield _space(store, free, reserve)
        case _:
            found = f"not checked: release {about.get('release')} does not report its state"
            yield warning("agent", found, "0.6.0 or later", "Upgrade the agent, and restart it")


def _address(address: str, trackers: Sequence[str]) -> Diagnosis:
    """Diagnose the address that the agent announces. Loopback is right only if the trackers are on
    loopback too."""
    if not _is_on_loopback(address) or all(map(_is_on_loopback, trackers)):
        return ok("agent address", f"it announces {address}")
    return warning(
        "agent address",
        f"it announces the loopback address {address}, so no other host can fetch its copies",
        "an address of the network, as the trackers have",
        "Restart the agent without --listen and --advertise, or give them such an address",
    )


def _is_on_loopback(address: str) -> bool:
    return leads_to_loopback(Address.parse(address).host)


def _space(store: str, free: int, reserve: int) -> Diagnosis:
    found = f"{size(free)} free for {store}"
    cure = "Free disk space there, or give the agent a --store on a larger disk"
    if free < FULL_BYTES:
        expected = f"room for new versions, and its reserve of {size(reserve)}"
        return problem("agent store", found, expected, cure)
    with suppress(OSError):  # the agent may see other directories than this process
        if (inodes := DISK.free_inodes(store)) is not None and inodes < SPARE_INODES:
            cure = "Remove files from that disk, or keep fewer versions with 'push --keep'"
            return problem("agent store", f"{found}, but {inodes} inodes", "free inodes", cure)
    if free < reserve:
        expected = f"its reserve of {size(reserve)}"
        return warning("agent store", found, expected, f"{cure}, or lower its --reserve")
    return ok("agent store", f"{found}, with a reserve of {size(reserve)}")


@click.command(
    short_help=plain.doctor.short_help, help=plain.doctor.help, params=plain.doctor.params
)
def doctor(trackers: str | None, as_json: bool) -> None:
    plain.examine(trackers, as_json, check_agent)
