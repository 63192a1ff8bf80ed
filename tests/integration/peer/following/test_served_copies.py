"""A follower of a live share serves its unedited files, so they outlast their owner."""

import errno
import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
from click.testing import CliRunner
from edited_trees import described, published
from follow_driver import following, told
from services import logged
from waiting import wait_until

import peer
from peer.assembly.fetching_peer import parts_of
from peer.cli.follow import follow as command
from peer.files.partials.partial import Partial
from peer.following import name_lookups
from peer.following.blocking import follow
from peer.following.options import FollowOptions
from peer.following.replaced import ReplacedInPlace
from peer.following.serve_policy import ServePolicy
from peer.transfer.announce.service import SharingService
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft import Forbidden, LocalError, TrackerClient, Unavailable
from tracker_raft.testing import kill

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]

FILES = {"a/one": "1", "a/two": "2", "top": "t"}


@pytest.fixture
def share(publisher, tmp_path_factory):
    """Publishes the next version of ``m``, and ends the share before it."""
    with ExitStack() as last:

        def run(entries=FILES, *, live=True):
            last.close()
            published(source := tmp_path_factory.mktemp("source"), entries)
            return last.enter_context(publisher.host.share(source, "m", replace=True, live=live))

        yield run


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copy"


@pytest.fixture
def bob(tracker_cluster):
    with peer.Peer() as one:
        yield one


@contextmanager
def followed(host, copy, **options):
    """Follow as the command does. The list gets each version."""
    got, cancel = [], threading.Event()
    options = {"serve_live": True, "cancel": cancel, **options}
    with ThreadPoolExecutor() as pool:
        versions = follow("m", copy, peer=parts_of(host), client=host.client, **options)
        work = pool.submit(lambda: [got.append(one) for one in versions])
        try:
            wait_until(lambda: got or work.done(), "the first version has arrived")
            yield got
        finally:
            cancel.set()
            work.result()


def wait_listed(host, content, *, complete):
    """None means that the trackers do not list the peer."""

    def listed():
        return {one.peer: one.complete for one in host.client.peers(content).peers}.get(host.id)

    wait_until(lambda: listed() is complete, f"the trackers list it as complete={complete}")


def test_the_command_serves_the_folder_after_its_owner_has_left(share, tracker_cluster, copy):
    shared = share()
    with following(",".join(map(str, tracker_cluster.endpoints)), "m", "-o", copy) as process:
        told(process, "done")
        shared.close()
        assert described(peer.fetch("m", copy.with_name("third")).path) == FILES


@pytest.mark.parametrize(
    ("flags", "expected"),
    [([], (False, True)), (["--seed"], (True, False)), (["--no-seed"], (False, False))],
)
def test_the_flag_has_three_states(tracker_cluster, monkeypatch, flags, expected):
    calls = []
    monkeypatch.setattr("peer.following.blocking.follow", lambda *_, **how: calls.append(how) or ())
    assert CliRunner().invoke(command, ["m", *flags]).exit_code == 0
    assert [(one["seed"], one["serve_live"]) for one in calls] == [expected]


@pytest.mark.parametrize("seed", [False, True])
def test_an_edit_takes_only_its_file_away(share, bob, copy, seed):
    shared = share()
    with followed(bob, copy, seed=seed):
        shared.close()
        (copy / "top").write_text("T")
        wait_listed(bob, shared.record.content, complete=False)
        part = peer.fetch("m", copy.with_name("part"), include=["a/*"])
        assert described(part.path) == {"a/one": "1", "a/two": "2"}
        (copy / "top").write_text("t")
        wait_listed(bob, shared.record.content, complete=True)
        assert described(peer.fetch("m", copy.with_name("third")).path) == FILES


@pytest.mark.parametrize("seed", [False, True])
def test_a_version_is_released_only_once_the_next_is_served(share, bob, copy, monkeypatch, seed):
    first, left, release = share().record.content, [], SharingService.release
    held = parts_of(bob).fetcher.sources.service.contents

    def noted(service, content, holder):
        release(service, content, holder)
        if service.contents is held and content == first and first not in held:
            left.append({key: one.complete for key, one in held.items()})

    monkeypatch.setattr(SharingService, "release", noted)
    with followed(bob, copy, seed=seed):
        wait_listed(bob, first, complete=True)
        second = share(FILES | {"top": "new"}).record.content
        wait_listed(bob, first, complete=None)
        wait_listed(bob, second, complete=True)
        assert left[0] == {second: True}


@pytest.mark.parametrize("seed", [False, True])
def test_a_version_stays_known_and_sends_nothing_between_its_download_and_its_service(
    share, bob, copy, monkeypatch, seed
):
    """A peer that finds it unknown does not ask again, and the download may meet an edit."""
    content, found, arrived = share().record.content, [], ServePolicy.arrived

    def asked(*arguments, **options):
        seeder = parts_of(bob).fetcher.sources.service.start().seeder
        found.append(seeder.announcements.here(content, None).count)
        with pytest.raises(Unavailable):
            seeder.announcements.find(content).require([])
        arrived(*arguments, **options)

    monkeypatch.setattr(ServePolicy, "arrived", asked)
    with followed(bob, copy, seed=seed):
        wait_listed(bob, content, complete=True)
    assert found == [0]


def test_a_failed_delivery_leaves_nothing_served(share, bob, copy, monkeypatch):
    def fail(*_, **how):
        raise LocalError("the disk is full")

    share()
    monkeypatch.setattr("peer.files.deliveries.merging.give_name", fail)
    with pytest.raises(LocalError, match="is full"), followed(bob, copy, seed=True):
        pass
    assert not parts_of(bob).fetcher.sources.service.contents


def test_a_restart_serves_again_while_the_owner_is_away(share, bob, copy):
    with share(), peer.follow("m", copy) as versions:
        next(versions)
    with followed(bob, copy):
        assert described(peer.fetch("m", copy.with_name("third")).path) == FILES
    assert not parts_of(bob).fetcher.sources.service.contents


def test_an_offline_start_serves_once_the_trackers_are_back(
    share, tracker_cluster, copy, monkeypatch
):
    monkeypatch.setattr("peer.following.outages.START_S", 0.2)
    with share() as shared, peer.follow("m", copy) as versions:
        next(versions)
    with TrackerClient() as client, peer.Peer(client=client) as bob, ExitStack() as ends:
        with kill(tracker_cluster):
            assert ends.enter_context(followed(bob, copy))
            assert bob.address is None
        wait_listed(bob, shared.record.content, complete=True)


def test_a_removed_name_is_served_again_only_when_it_is_back(share, bob, copy):
    shared = share()
    with followed(bob, copy):
        wait_listed(bob, content := shared.record.content, complete=True)
        shared.close()
        bob.client.remove("m")
        wait_until(lambda: not parts_of(bob).fetcher.sources.service.contents, "nothing is served")
        share()
        wait_listed(bob, content, complete=True)


def test_a_refusal_ends_even_a_seed(share, bob, copy, monkeypatch):
    def refuse(*_, **how):
        raise Forbidden("no access")

    share()
    with closing(follow("m", copy, peer=parts_of(bob), client=bob.client, seed=True)) as versions:
        first = next(versions)
        monkeypatch.setattr("peer.following.name_lookups.NameLookups.wait", refuse)
        with pytest.raises(Forbidden):
            next(versions)
    assert not first.is_serving


def test_a_version_that_is_not_live_ends_the_service(share, bob, copy):
    first = share().record.content
    with followed(bob, copy) as got:
        wait_listed(bob, first, complete=True)
        share({"top": "new"}, live=False)
        wait_until(lambda: len(got) == 2, "the second version has arrived")
        assert not parts_of(bob).fetcher.sources.service.contents


def test_an_iterator_serves_only_with_seed_and_until_its_result_is_closed(share, bob, copy):
    share()
    with bob.follow("m", copy) as versions:
        assert not next(versions).is_serving
        assert "subscriber-serve" not in str(threading.enumerate())
    with bob.follow("m", copy, seed=True) as versions:
        first = next(versions)
        share(FILES | {"top": "new"})
        second = next(versions)
    first.close()
    assert (first.is_serving, second.is_serving) == (False, True)
    second.close()
    assert not second.is_serving and not parts_of(bob).fetcher.sources.service.contents


def test_a_port_in_use_fails_only_a_seed(share, copy, caplog):
    with share(), peer.follow("m", copy) as versions:
        next(versions)
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        peer.Peer(bind=f"127.0.0.1:{taken.getsockname()[1]}") as bob,
    ):
        with followed(bob, copy):
            logged(caplog, "m is followed, but not served to others: cannot listen")
        with pytest.raises(LocalError, match="cannot listen"), followed(bob, copy, seed=True):
            pass
    assert caplog.text.count("cannot listen") == 1


@pytest.mark.parametrize("seed", [False, True])
def test_another_fetch_of_the_version_brings_a_file_back_and_ends_nothing(
    share, bob, copy, monkeypatch, seed
):
    content, left = share().record.content, []
    request = FetchRequest("m", DownloadOptions(), copy, seed=seed)
    options = FollowOptions("m", copy, seed=seed, serve_live=True)
    with closing(ReplacedInPlace(parts_of(bob).fetcher, options)) as destination:
        destination.fetch(request)
        wait_listed(bob, content, complete=True)
        monkeypatch.setattr(parts_of(bob).fetcher.sources.service, "_leave", left.append)
        (copy / "top").unlink()
        wait_listed(bob, content, complete=False)
        destination.fetch(request)
        wait_listed(bob, content, complete=True)
        assert (described(copy), left) == (FILES, [])


@pytest.mark.parametrize("is_listed", [True, False], ids=["", "removed"])
def test_a_restart_serves_its_version_while_the_newest_reaches_nobody(
    share, publisher, bob, copy, is_listed
):
    first = share().record
    with followed(bob, copy):
        pass
    share(FILES | {"top": "T"}).close()
    if not is_listed:
        publisher.host.client.remove(first)
    cancel, waits = threading.Event(), threading.Event()
    options = {"serve_live": True, "cancel": cancel, "progress": lambda _: waits.set()}
    with peer.Peer() as again, ThreadPoolExecutor() as pool:
        work = pool.submit(
            list, follow("m", copy, peer=parts_of(again), client=again.client, **options)
        )
        try:
            wait_until(waits.is_set, "it waits for the newest version")
            if is_listed:
                assert described(peer.fetch(first, copy.with_name("third")).path) == FILES
            else:
                assert first.content not in parts_of(again).fetcher.sources.service.contents
        finally:
            cancel.set()
            work.result()


def test_a_live_copy_outlasts_a_disk_without_any_room(share, bob, copy, monkeypatch):
    share()
    lock, failures = Partial.lock, [OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))] * 6

    def full(partial):
        if failures:
            raise failures.pop()
        lock(partial)

    monkeypatch.setattr(Partial, "lock", full)
    monkeypatch.setattr(name_lookups, "RETRY_S", 0.01)
    with followed(bob, copy):
        wait_until(lambda: described(copy) == FILES, "all files have arrived")
    assert not failures
