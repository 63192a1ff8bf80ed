"""Scripted runs, for what needs a rare coincidence or says more than :mod:`checks` can know."""

from __future__ import annotations

import errno
import os
from unittest.mock import patch

from click.testing import CliRunner
from fleet.faulty_disk import SYNC

from peer.fleet.cli import store as store_commands
from peer.fleet.store.local.versions import VersionPaths
from tests.sim.fleet.origins import AWAY
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.versions import LARGE, read_tree
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReleaseCopies
from tracker_raft.protocol.swarm import Leave

STORIES = {}
SOON_S = 15.0
"""For what waits for no time-out."""


def story(play):
    STORIES[play.__name__] = play
    return play


def join(fleet, *peers, **room):
    """The first letter of a peer id is its zone."""
    hosts = [fleet.join(peer, peer[0], **room) for peer in peers]
    fleet.run(1)
    return hosts


def release(fleet, name, copies=0, **where):
    """Push, tag and place a version, and wait for it. Then the publisher leaves."""
    versioned = fleet.push(name, copies)
    if (reference := fleet.tag(versioned)) not in fleet.placed:
        fleet.place(reference, **where)
    fleet.settle()
    fleet.unpublish(versioned)
    return fleet.versions[versioned]


def cache(fleet, host, name):
    """A job gets a version that nobody keeps."""
    versioned = fleet.push(name)
    host.get(versioned)
    fleet.run(SOON_S, lambda: host.peer in fleet.counted(versioned))
    return versioned


def state(fleet, reference, host):
    return next(one for one in fleet.operator.rollout(reference).hosts if one.peer == host.peer)


@story
def a_power_cut_after_a_release(fleet):
    (host,) = join(fleet, "x1")
    for keep in ("names", "none", "empty"):
        release(fleet, "m", 1)
        host.crash(keep)
        fleet.settle()


@story
def a_power_cut_after_a_copy_counts(fleet):
    (host,) = join(fleet, "x1")
    host.disk.fail(errno.EIO, only=lambda call: call.op in SYNC)
    fleet.push("m", 1)
    fleet.run(5)
    host.crash("names")
    fleet.settle()
    host.crash("none")


@story
def a_host_refuses_a_signer(fleet):
    (host,) = join(fleet, "x1")
    release(fleet, "m")
    host.distrusts.add(("m@stable", 2))
    versioned = fleet.push("m", 1)
    fleet.settle()
    fleet.tag(versioned)
    fleet.run(3)
    fleet.settle()


@story
def an_outage_follows_a_lost_lease(fleet):
    (host,) = join(fleet, "x1")
    for number in range(3):
        fleet.push(f"m{number}", 1)
    fleet.settle()
    host.client.is_cut = True
    fleet.run(70)
    host.client.is_cut, before = False, host.client.calls.count("join_many")
    host.client.fails = lambda _: host.client.calls.count("join_many") > before + 1 and "unsent"
    with patch("peer.transfer.announce.lease.JOINS_MAX", 1):  # as with hundreds of versions
        fleet.run(12)
    fleet.heal()
    fleet.run(70)
    fleet.settle()


@story
def late_trackers_delay_a_fetch_without_failing_it(fleet):
    (host,) = join(fleet, "x1")
    release(fleet, "m")
    sources, fleet.sources = fleet.sources, lambda *_: []
    host.client.fails = lambda operation: operation.op == "renew" and "unsent"
    fleet.tag(fleet.push("m"))
    for _ in range(70):
        fleet.run(1)
        assert state(fleet, "m@stable", host).state != "failed"
    fleet.sources = sources
    fleet.heal()
    fleet.settle()


@story
def a_disk_fails_for_long(fleet):
    (host,) = join(fleet, "x1")
    release(fleet, "m")
    for number in (errno.ENOSPC, errno.EROFS, errno.EIO):
        host.disk.fail(number)
        fleet.tag(fleet.push("m"))
        fleet.run(90, lambda: state(fleet, "m@stable", host).state == "failed")
        reason = state(fleet, "m@stable", host).message
        require(os.strerror(number) in reason, Promise.ENDS, f"the reason is {reason!r}")
        fleet.heal()
        fleet.settle()


@story
def many_versions_have_no_source(fleet):
    join(fleet, "x1")
    for number in range(40):
        fleet.push(f"lost{number}", 1, served=False)
    fleet.run(2)
    fleet.place(fleet.tag(fleet.push("m")))
    fleet.push("other", 1)
    fleet.settle(SOON_S, Promise.ENDS)
    fleet.run(70)


@story
def empty_hosts_come_after_many_full_ones(fleet):
    join(fleet, *(f"x{number}" for number in range(11)), places=0)
    fleet.push("m", 2)
    fleet.run(20)
    join(fleet, "y1", "y2")
    fleet.settle()


@story
def a_failing_host_is_replaced(fleet):
    """Two hosts fail, because a spare would make up for one."""
    for broken in join(fleet, "x1", "x2"):
        broken.disk.fail(errno.EROFS)
    fleet.push("m", 1)
    fleet.run(SOON_S)
    join(fleet, "x3")
    fleet.settle(60)


@story
def a_lost_host_is_replaced(fleet):
    join(fleet, "x1", "x2", "y1", "y2")
    versioned = fleet.push("m", 2)
    fleet.settle()
    fleet.unpublish(versioned)
    for lost in ([], [max(fleet.counted(versioned))]):
        for peer in lost:
            fleet.lose(fleet.hosts[peer])
        fleet.settle()
        zones = {peer[0] for peer in fleet.counted(versioned)}
        require(zones == {"x", "y"}, Promise.CONVERGES, f"the copies are in {zones}")


@story
def a_second_zone_comes(fleet):
    join(fleet, "x1", "x2")
    versioned = fleet.push("m", 2)
    fleet.settle()
    join(fleet, "y1")
    is_spread = fleet.run(60, lambda: "y1" in fleet.counted(versioned))
    require(is_spread, Promise.CONVERGES, "both copies stay in one zone")


@story
def a_restart_moves_nothing(fleet):
    *others, alone = join(fleet, "x1", "x2", "y1")
    versioned = fleet.push("m", 2)
    fleet.settle()
    before = fleet.counted(versioned)
    for restart in (lambda: alone.stop(down_s=45), lambda: alone.crash("names", down_s=30)):
        restart()
        fleet.run(60)
        fleet.settle()
        hosts = {one.peer for one in (*others, alone) if one.listed()}
        require(hosts == before, Promise.CONVERGES, f"the copies of {before} are on {hosts}")


@story
def a_placement_outranks_kept_copies(fleet):
    join(fleet, "x1", places=2)
    for _ in range(2):
        release(fleet, "m", 1, on="zone=x")
    join(fleet, "y1")
    release(fleet, "m", 1)


@story
def damaged_copies_heal_each_other(fleet):
    hosts = join(fleet, "x1", "y1")
    versioned = fleet.push("m", 2)
    fleet.settle()
    fleet.unpublish(versioned)
    version = fleet.versions[versioned]
    for piece, host in enumerate(hosts):
        host.rot(version, piece)
        host.received.clear()
    for host in hosts:
        require(host.verify() == [LARGE], Promise.HEALS, f"{host} finds no damage")
    is_healed = fleet.run(120, lambda: all(host.holds(version) for host in hosts))
    require(is_healed, Promise.HEALS, "the version is lost")
    pieces = [host.received for host in hosts]
    require(pieces == [{0}, {1}], Promise.HEALS, f"the pieces {pieces} were fetched")
    fleet.settle()


@story
def a_path_is_changed(fleet):
    (host,) = join(fleet, "x1")
    version = release(fleet, "m")
    for how in ("replaced", "removed", "added"):
        host.tamper(version, how)
        is_mended = fleet.run(60, lambda: read_tree(host.link("m@stable")) == version.files)
        require(is_mended, Promise.HEALS, f"the agent leaves a file that was {how}")
        host.tamper(version, how)
        found = VersionPaths(host.open_store(host.disk)).verify(version.content)
        require([one.kind for one in found] == [how], Promise.HEALS, f"verify finds {found}")


@story
def gc_frees_all_that_may_go(fleet):
    (host,) = join(fleet, "x1")
    release(fleet, "placed")
    fleet.push("kept", 1)
    fleet.tag(cache(fleet, host, "tagged"))
    pinned = fleet.versions[cache(fleet, host, "pinned")]
    host.open_store(host.disk).pin(pinned.content)
    going = {fleet.versions[cache(fleet, host, f"old{number}")].content for number in range(2)}
    fleet.settle()
    staying = host.listed() - going
    collected = host.collect()
    fleet.step()
    require(host.listed() == staying, Promise.COLLECTS, f"{len(host.listed())} contents stay")
    explained = {content for content, why in collected.staying.items() if why}
    require(explained == staying, Promise.COLLECTS, f"the reasons are {collected.staying}")


@story
def a_tag_moves_back(fleet):
    (host,) = join(fleet, "x1")
    first = release(fleet, "m")
    release(fleet, "m")
    fleet.tag("m@v1")
    fleet.settle()

    def command(*words):
        arguments = [*words, "--store", str(host.directory)]
        return CliRunner().invoke(store_commands.store, arguments, catch_exceptions=False).output

    command("pin", "m@stable")
    lines = [one for one in command("ls").splitlines() if "m@stable" in one or "pinned" in one]
    is_right = len(lines) == 1 and "pinned" in lines[0] and first.content.hex()[:8] in lines[0]
    require(is_right, Promise.COLLECTS, f"the store lists {lines}")


def _two_hosts_need_room(fleet, prepare):
    """Both are full with one version, and jobs on both want another at the same moment."""
    hosts = join(fleet, "x1", "x2", places=1)
    versioned = fleet.push("m")
    for host in hosts:
        host.get(versioned)
    fleet.run(60, lambda: len(fleet.counted(versioned)) == 2)
    prepare(versioned, hosts)
    other = fleet.push("other")
    for host in hosts:
        host.get(other)
    fleet.run(5)


@story
def two_hosts_evict_a_tagged_version(fleet):
    _two_hosts_need_room(fleet, lambda versioned, _: fleet.tag(versioned))


@story
def two_hosts_evict_a_kept_version(fleet):
    def keep(versioned, _):
        fleet.wanted[versioned] = fleet.operator.keep(versioned, 2).wanted

    _two_hosts_need_room(fleet, keep)


@story
def two_hosts_evict_and_leave_late(fleet):
    """Only the release tells the trackers that the first copy has gone."""

    def delay(versioned, hosts):
        fleet.tag(versioned)
        for host in hosts:
            host.client.fails = lambda one: one.op in ("leave", "report_copies") and "late"

    _two_hosts_need_room(fleet, delay)


@story
def two_hosts_evict_without_an_answer(fleet):
    def cut(versioned, hosts):
        fleet.tag(versioned)
        for host in hosts:
            host.client.fails = lambda one: isinstance(one, ReleaseCopies) and "unsent"

    _two_hosts_need_room(fleet, cut)


@story
def a_report_arrives_after_an_eviction(fleet):
    (host,) = join(fleet, "x1", places=1)
    late = fleet.trackers.late
    host.client.fails = lambda one: getattr(one, "held", ()) and not late and "late"
    first = cache(fleet, host, "m")
    fleet.run(60, lambda: fleet.counted(first))
    host.client.fails = lambda one: isinstance(one, Leave) and "unsent"
    cache(fleet, host, "other")
    fleet.trackers.deliver()
    fleet.checks.always()


@story
def a_job_has_a_hard_link(fleet):
    (host,) = join(fleet, "x1", disk_places=2)
    linked = fleet.versions[cache(fleet, host, "linked")]
    os.link(host.file(linked), host.top / linked.content.hex())
    for name in ("other", "third"):
        is_here = host.holds(fleet.versions[cache(fleet, host, name)])
        require(is_here, Promise.FREES, f"{name} found no room")


@story
def a_full_store_holds_a_damaged_copy(fleet):
    """The good pieces of a kept version stay, although a job wants their room."""
    (full,) = join(fleet, "x1", places=1)
    (other,) = join(fleet, "y1")
    versioned = fleet.push("m", 2)
    fleet.settle()
    fleet.unpublish(versioned)
    version = fleet.versions[versioned]
    other.stop(down_s=50)
    for piece, host in enumerate((full, other)):
        host.rot(version, piece)
        require(host.verify() == [LARGE], Promise.HEALS, f"{host} finds no damage")
    wanted = fleet.push("other")
    for _ in range(45):  # also between two attempts to repair it
        full.get(wanted)
        fleet.run(1)
    full.collect()
    is_healed = fleet.run(180, lambda: full.holds(version) and other.holds(version))
    require(is_healed, Promise.LAST_COPY, "the version is lost")


@story
def a_host_with_the_content_refuses_its_signer(fleet):
    (refusing,) = join(fleet, "x1")
    versioned = cache(fleet, refusing, "m")
    is_counted = fleet.run(60, lambda: fleet.counted(versioned))
    require(is_counted, Promise.CONVERGES, "the copy never counts")
    refusing.distrusts.add(("m@stable", 1))
    fleet.place(fleet.tag(versioned), 1)
    fleet.run(5)
    join(fleet, "x2")
    fleet.settle(60)


@story
def a_bound_name_is_read_and_published(fleet):
    hosts = join(fleet, "x1", "y1")
    files = fleet.place_bound("b")
    fleet.settle(SOON_S)
    fleet.is_origin_away = True
    hosts += join(fleet, "z1")
    fleet.settle(SOON_S)
    for host in hosts:
        require(read_tree(host.link("b")) == files.files, Promise.HAS, f"{host} has no path")
        require(not host.listed("incoming"), Promise.COLLECTS, f"{host} keeps its draft")
        host.crash("none")


@story
def a_placed_repository_is_kept_whole(fleet):
    (host,) = join(fleet, "x1", places=3)
    fleet.place_repo("org/model")
    fleet.settle(SOON_S)
    for number in range(3):
        cache(fleet, host, f"other{number}")
    require(not any(fleet.checks.lacking()), Promise.KEEPS, "a job has evicted a placed file")
    host.crash("none")
    fleet.run(5)
    fleet.settle()


@story
def an_origin_is_away_for_a_while(fleet):
    (host,) = join(fleet, "x1")
    fleet.is_origin_away = True
    fleet.place_bound("b")
    names = "b", fleet.place_repo("org/model")
    fleet.run(SOON_S)
    for name in names:
        row = state(fleet, name, host)
        require((row.state, row.message) == ("failed", AWAY), Promise.ENDS, f"{name} is {row}")
    fleet.heal()
    fleet.settle()


@story
def a_registration_arrives_after_a_restart(fleet):
    host = fleet.join("x1")
    host.client.fails = lambda one: isinstance(one, RegisterAgent) and "late"
    fleet.run(5)
    host.crash(None)
    host.client.fails = lambda _: None
    release(fleet, "m", 1)
    while fleet.trackers.late:
        fleet.trackers.run(fleet.trackers.late.pop())
        fleet.run(5)
        fleet.settle(SOON_S)
