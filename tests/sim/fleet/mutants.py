"""The code without one of its safeguards. The simulation must catch each, for the right reason."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import contextmanager, suppress
from copy import replace
from itertools import count
from typing import NamedTuple

from peer.files.destination import explained
from peer.fleet.agent.copy_reports import CopyReports
from peer.fleet.agent.guard import TrackerGuard
from peer.fleet.agent.heartbeat import Heartbeat
from peer.fleet.agent.reconciler import Reconciler
from peer.fleet.cli import store as store_commands
from peer.fleet.store import room
from peer.fleet.store.disk import Disk
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.local.links import Links
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.store import ContentStore
from peer.transfer.announce.lease import PeerLease
from tests.sim.fleet import stories, sweep
from tests.sim.fleet.promises import Broken, Promise
from tests.sim.fleet.world import Fleet
from tracker_raft.errors import P2PError
from tracker_raft.fleet.machine.copies import eviction
from tracker_raft.fleet.machine.copies.choice import Choice
from tracker_raft.fleet.machine.copies.conditions import Failures
from tracker_raft.fleet.machine.copies.demands import DemandTable
from tracker_raft.fleet.machine.copies.passes import Passes
from tracker_raft.fleet.machine.copies.pressure import Pressure
from tracker_raft.fleet.machine.copies.table import CopyTable
from tracker_raft.fleet.machine.rollouts.progress import AgentProgress


class Mutant(NamedTuple):
    owner: object
    name: str
    wrong: Callable
    """Takes the place of ``owner.name``, and gets the real one first."""
    breaks: Promise
    caught_by: Callable | str
    """A story, or a fault of the sweep."""
    world: type[Fleet] = Fleet

    @contextmanager
    def applied(self):
        real = getattr(self.owner, self.name)
        setattr(self.owner, self.name, lambda *given, **named: self.wrong(real, *given, **named))
        try:
            yield
        finally:
            setattr(self.owner, self.name, real)

    def hunt(self, directory):
        """The first promise that it breaks; None if it gets away."""
        with self.applied():
            try:
                for at in count():
                    with self.world(directory) as fleet:
                        if callable(self.caught_by):
                            return self.caught_by(fleet)
                        if not sweep.play(fleet, "release", self.caught_by, at):
                            return None
            except Broken as broken:
                return broken


def returns(result):
    return lambda *_, **__: result


def swallows(real, *given, **named):
    with suppress(P2PError):
        return real(*given, **named)
    return ()


def never_syncs(real, disk, place, new, *, sync, **more):
    return real(disk, place, new, sync=False, **more)


def links_unsynced_path(real, paths, content):
    return len(paths._provide(content, paths._place(content)).watched)


def removes_link_first(real, links, link, content):
    links.remove(link)
    real(links, link, content)


def has_whatever_is_stored(real, progress, agent, due, view):
    return agent.peer in progress._holders.of(due.content)


def reports_unsynced(real, reports, now_s):
    return reports._serving.served_of(reports._store.snapshot().stored.keys())


def counts_unlisted(real, demands, peer, content):
    return peer in demands._holders.of(content)


def forgets_the_rest(real, lease):
    try:
        real(lease)
    finally:
        lease._unlisted.clear()


def any_revision_fits(real, table, said, now_ms):
    revision = table.holders.require(said.peer).revision
    return real(table, replace(said, revision=revision), now_ms)


def reports_no_failure(real, reconciler, assigned, decided):
    reports = [one for one in decided.reports if one.state != "failed"]
    return real(reconciler, assigned, replace(decided, reports=reports))


def tries_ten_hosts(real, choice, demand, *more):
    return [] if len(demand.chosen) >= 10 else real(choice, demand, *more)


def records_each_use(real, store, entry):
    with explained("record a use"):
        store.disk.set_time(entry.manifest)


def gives_up_at_once(real, holdings, space, linked):
    return room.to_free(holdings, {}, space, linked) or []


def takes_the_last_fetched(real, versions, text, among):
    return sorted((one for one in among if text in one.names), key=lambda one: -one.verified_s)[:1]


def release_ends_no_copy(real, table, wanted, now_ms):
    return {"needed": [one for one in wanted.contents if table.need(wanted.peer, one)]}


def only_last_copies_are_needed(real, table, peer, content, *more):
    is_last = not table._state.count_others(peer, content, 1)
    return real(table, peer, content, *more) if is_last else None


def ignores_tags(real, copy, of_version):
    return real(copy, ())


def any_other_run_is_a_clone(real, heartbeat, run):
    return real(heartbeat, 2**62 if 0 < run < heartbeat._run else run)


def forgets_damage(real, *arguments):
    return replace(real(*arguments), damaged=False)


def only_lacking_hosts_fail(real, choice, demand, peer):
    return real(choice, demand, peer) and not choice._eligibility.holds(peer, demand.content)


def ignores_links(real, holdings, new, space, linked, short):
    return real(holdings, new, space, {}, short)


# fmt: off
_BY_PROMISE = {
    Promise.HAS: {
        "link-before-sync": (
            VersionPaths, "secure", links_unsynced_path, stories.a_power_cut_after_a_release),
        "replace-never-syncs": (Disk, "replace", never_syncs, stories.a_power_cut_after_a_release),
        "failed-binding-swallowed": (Bindings, "secure", swallows, "ENOSPC"),
        "refused-signer-ignored": (
            AgentProgress, "_has", has_whatever_is_stored, stories.a_host_refuses_a_signer),
    },
    Promise.FETCHABLE: {
        "unsynced-copies-count": (
            CopyReports, "_held", reports_unsynced, stories.a_power_cut_after_a_copy_counts),
        "unlisted-copies-count": (
            DemandTable, "counts", counts_unlisted, stories.a_restart_moves_nothing),
        "late-report-counts": (
            CopyTable, "report", any_revision_fits, stories.a_report_arrives_after_an_eviction),
    },
    Promise.ENDS: {
        "failures-not-reported": (
            Reconciler, "_report", reports_no_failure, stories.a_disk_fails_for_long),
        "only-16-failures": (
            CopyTable, "report_failures", returns({}), stories.many_versions_have_no_source),
        "swarms-not-joined-again": (
            PeerLease, "_join_again", forgets_the_rest, stories.an_outage_follows_a_lost_lease),
    },
    Promise.CONVERGES: {
        "no-repair": (Passes, "begin", returns(None), stories.a_lost_host_is_replaced),
        "failed-hosts-kept": (Failures, "has", returns(False), stories.a_failing_host_is_replaced),
        "ten-hosts-tried": (
            Choice, "_newcomers", tries_ten_hosts, stories.empty_hosts_come_after_many_full_ones),
        "restart-moves-copies": (
            Choice, "_waits_for_restart", returns(False), stories.a_restart_moves_nothing),
        "zones-ignored": (Choice, "_is_spread", returns(True), stories.a_second_zone_comes),
        "failed-holders-kept": (
            Choice, "fails", only_lacking_hosts_fail,
            stories.a_host_with_the_content_refuses_its_signer),
        "former-run-is-a-clone": (
            Heartbeat, "is_own", any_other_run_is_a_clone,
            stories.a_registration_arrives_after_a_restart),
        "kept-copies-stay": (
            Pressure, "allowance", returns(None), stories.a_placement_outranks_kept_copies),
    },
    Promise.HEALS: {
        "damaged-files-dropped": (
            StoreLayout, "all_damaged", lambda *_: set(), stories.damaged_copies_heal_each_other),
        "stamp-trusted": (VersionPaths, "_holds", returns(True), stories.a_path_is_changed),
    },
    Promise.KEEPS: {
        "reading-writes": (
            ContentStore, "_record_use", records_each_use, stories.a_power_cut_after_a_release),
        "link-removed-first": (Links, "set", removes_link_first, "ENOSPC"),
    },
    Promise.COLLECTS: {
        "gc-gives-up": (room, "to_collect", gives_up_at_once, stories.gc_frees_all_that_may_go),
        "tag-means-last-fetched": (
            store_commands._Versions, "named", takes_the_last_fetched, stories.a_tag_moves_back),
    },
    Promise.LAST_COPY: {
        "two-evict-at-once": (
            CopyTable, "release", release_ends_no_copy, stories.two_hosts_evict_and_leave_late),
        "damaged-copies-evicted": (
            room.Room, "_holding", forgets_damage, stories.a_full_store_holds_a_damaged_copy),
        "tags-do-not-protect": (
            eviction, "copy_reasons", ignores_tags, stories.two_hosts_evict_a_tagged_version),
        "eviction-without-trackers": (
            TrackerGuard, "release", swallows, stories.two_hosts_evict_without_an_answer),
    },
    Promise.SUCCESSOR: {
        "no-successor": (
            CopyTable, "need", only_last_copies_are_needed, stories.two_hosts_evict_a_kept_version),
    },
    Promise.FREES: {
        "hard-links-ignored": (room, "to_fit", ignores_links, stories.a_job_has_a_hard_link),
    },
}
# fmt: on
MUTANTS = {
    title: Mutant(owner, name, wrong, promise, caught_by)
    for promise, mutants in _BY_PROMISE.items()
    for title, (owner, name, wrong, caught_by) in mutants.items()
}
