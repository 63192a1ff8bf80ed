"""Says which servers and programs have left a rollout, and when it waits for one. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from tracker_raft.fleet.client.results import Rollout
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few


def departures(found: Rollout) -> Iterator[str]:
    """Name the absent servers, and the programs that have left other hosts, unescaped."""
    absent, left = list[str](), defaultdict[str, list[str]](list)
    for one in sorted(found.awaited, key=lambda one: one.host):
        if one.presence == Presence.ABSENT:
            absent.append(f"{one.host} (last: {', '.join(one.left)})" if one.left else one.host)
        else:
            for program in one.left:
                left[program].append(one.host)
    if absent:
        yield f"no server runs on {first_few(absent)}"
    if left:
        ended = [f"{program} (on {first_few(hosts)})" for program, hosts in left.items()]
        yield f"no longer running: {first_few(ended)}"


def lost_servers(found: Rollout) -> str:
    """Name the servers that a release has taken out of service, or return empty text."""
    lost = sorted(o.host for o in found.awaited if o.down and o.presence == Presence.ABSENT)
    said = [f"The server on {first_few(lost)} is down until it starts again"] if lost else []
    down = (one for one in found.hosts if one.down and one.runs and not one.skipped)
    if found.at_once and (gone := sorted(o.host for o in down if o.state is RolloutState.GONE)):
        said.append(
            f"The server on {first_few(gone)} counts against --at-once until it returns or is "
            f"replaced; if it has left for good, run {quoted_command('drain', gone[0])}"
        )
    return ". ".join(said)


def awaited_server(found: Rollout) -> str:
    """Say where a server must start for the release to go on, or return empty text."""
    release = found.release
    if release is None or release.back or release.state is not ReleaseState.IN_PROGRESS:
        return ""
    servers = [one for one in found.awaited if one.server]
    absent = [one for one in servers if one.presence == Presence.ABSENT]
    if len(absent) < len(servers):
        absent = [one for one in absent if one.down]
        has_room = not found.at_once or len(absent) < found.at_once
        if has_room or any(one.switching_s is not None for one in servers):
            return ""
    if not absent or found.unproven or found.blocked:
        return ""
    hosts = first_few(sorted(one.host for one in absent))
    return f"waiting up to a minute for a server to start on {hosts}"
