"""If a test here fails, a first copy of a folder in which somebody works does not end, or pays for
each edit with the whole folder."""

import logging
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from fleet.agent_world import running_agent, socket_directory
from further_cases import extended
from peer_world import QUICK, small_pieces
from waiting import LIMIT_S, wait_until

from peer import Cancelled, NoSource, Peer
from peer.fetching import moving_on
from peer.files.partials import outside_writes, resume
from peer.files.partials.partial import is_held
from peer.files.partials.piece_files import PieceFiles
from peer.fleet.fetching.through_agent import AgentFetch
from peer.following import catching_up, superseded
from peer.sharing import change_finder, settling
from peer.transfer.download import arriving
from peer.transfer.download.downloader import Download
from peer.transfer.download.giving_up import Silence

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
FILM = random.Random(1).randbytes(3 * 512 * 1024 + 1)
NEVER = 10**6
PARTIALS = "store/incoming/*/.*.part"


class Office:
    """Ann shares a folder. ``written`` and ``read`` have the sizes of the pieces that have arrived,
    and of those that were read back from a disk."""

    def __init__(self, top, ends, monkeypatch):
        self.top, self.ends, self.monkeypatch = top, ends, monkeypatch
        self.docs, self.copy = top / "docs", top / "inbox" / "copy"
        self.docs.mkdir()
        self.save("film", FILM)
        self.save("notes", b"first")
        self.ann, self.bob = self.peer(), self.peer()
        self.shared = self.ann.share(self.docs, watch=True)
        self.written, self.read, self.downloads = [], [], 0
        put, read = PieceFiles.put, resume._read

        def noted_put(store, spans, *rest):
            self.written.extend(span.length for span in spans)
            return put(store, spans, *rest)

        def noted_read(fd, data, offset):
            self.read.append(len(data))
            return read(fd, data, offset)

        monkeypatch.setattr(PieceFiles, "put", noted_put)
        monkeypatch.setattr(resume, "_read", noted_read)

    def peer(self, agent=False):
        return self.ends.enter_context(Peer(limits=QUICK, agent=agent))

    def with_agent(self):
        socket = self.ends.enter_context(socket_directory()) / "s"
        self.ends.enter_context(running_agent(self.top / "store", self.bob.client, socket))
        return self.peer(str(socket))

    def save(self, path, data):
        (self.top / "saved").write_bytes(data)
        (self.top / "saved").replace(self.docs / path)

    def edit_before_downloads(self, count, *, publishes_last=True):
        """Take the notes out of the version of each of the next downloads."""
        run = Download.run

        def late(download):
            self.downloads += 1
            if self.downloads == count and not publishes_last:
                self.monkeypatch.setattr(settling, "QUIET_S", NEVER)
            if self.downloads <= count:
                self.save("notes", b"edit %d" % self.downloads)
            return run(download)

        self.monkeypatch.setattr(Download, "run", late)

    def keep_editing(self):
        """Take the notes out of the newest version, and publish nothing until :meth:`rest`."""
        self.monkeypatch.setattr(settling, "QUIET_S", NEVER)
        self.save("notes", b"other")

        def is_partial():
            return [one.complete for one in self.bob.client.peers("docs").peers] == [False]

        wait_until(is_partial, "the share is a partial source")

    def rest(self):
        self.monkeypatch.setattr(settling, "QUIET_S", 0.01)
        version = self.shared.version
        self.save("notes", b"last %d" % version)
        wait_until(lambda: self.shared.version > version, "the next version")

    def is_copied(self, copy):
        here, there = (
            {one.name: one.read_bytes() for one in top.iterdir()} for top in (copy, self.docs)
        )
        return here == there


@pytest.fixture
def office(tracker_cluster, tmp_path, monkeypatch):
    for module, name in [
        (settling, "QUIET_S"),
        (moving_on, "LOOK_S"),
        (superseded, "LOOK_S"),
        (superseded, "STARVED_LOOK_S"),
        (catching_up, "STARVED_S"),
    ]:
        monkeypatch.setattr(module, name, 0.01)
    monkeypatch.setattr(change_finder, "AFTER_EVENT", (0.01, 0))
    monkeypatch.setattr(moving_on, "ASK_S", LIMIT_S)
    monkeypatch.setattr(moving_on, "PATIENCE_S", 0.01)
    monkeypatch.setattr(moving_on, "PATIENCE_MAX_S", NEVER)
    monkeypatch.setattr(catching_up, "PATIENCE_S", NEVER)
    monkeypatch.setattr(outside_writes, "_COARSE_NS", 2**63)
    with small_pieces(), ExitStack() as ends:
        yield Office(tmp_path, ends, monkeypatch)


@pytest.mark.parametrize("how", ["fetch", "follow", "load", "by agent"])
def test_a_first_copy_outlasts_edits_and_takes_each_piece_once(office, caplog, how):
    bob = office.with_agent() if how == "by agent" else office.bob
    office.edit_before_downloads(4)
    if how in ("follow", "load"):
        options = {"load": lambda fetched: None} if how == "load" else {"dest": office.copy}
        fetched = next(office.ends.enter_context(closing(bob.follow("docs", **options))))
    else:
        moments, run = [], Download.run

        def heard(download):  # what an agent has at its first report was there before
            wait_until(lambda: moments or how != "by agent", "the agent's first report")
            return run(download)

        office.monkeypatch.setattr(Download, "run", heard)
        fetched = bob.fetch("docs", office.copy, progress=moments.append)
        assert [*office.copy.parent.iterdir()] == [office.copy]
    assert fetched.version == 5 and office.is_copied(fetched.path)
    assert fetched.by_agent == (how == "by agent") and not office.read
    assert sum(office.written) < 1.5 * len(FILM)
    assert fetched.bytes_resumed == 0 and fetched.peers == 1
    assert len(FILM) < sum(count for _, count in fetched.bytes_by_peer) < 1.5 * len(FILM)
    warnings = [one for one in caplog.records if one.levelno >= logging.WARNING]
    assert len(warnings) <= 1


def test_an_update_outlasts_edits_and_takes_only_what_is_new(office):
    office.bob.fetch("docs", office.copy)
    office.save("second film", second := random.Random(2).randbytes(len(FILM)))
    wait_until(lambda: office.shared.version == 2, "the next version")
    office.rest()
    office.written.clear()
    office.edit_before_downloads(3)
    assert office.bob.fetch("docs", office.copy, update=True).version == 6
    assert office.is_copied(office.copy) and sum(office.written) < 1.5 * len(second)


@pytest.mark.extended
@pytest.mark.seconds(30)
def test_a_first_copy_outlasts_over_a_hundred_versions(office):
    office.edit_before_downloads(110)
    fetched = office.bob.fetch("docs", office.copy, stall_timeout_s=NEVER)
    assert fetched.version == 111 and office.is_copied(office.copy)
    assert sum(office.written) < 1.5 * len(FILM) and not office.read


def test_a_fetch_that_gains_nothing_ends_and_names_the_file(office, monkeypatch):
    is_stuck = moving_on.Headway.is_stuck
    monkeypatch.setattr(
        moving_on.Headway, "is_stuck", lambda one, _, now_s: is_stuck(one, 0, now_s)
    )
    office.edit_before_downloads(2, publishes_last=False)
    with pytest.raises(NoSource, match=r"'notes' of docs@v2, .* or has left.* --exclude"):
        office.bob.fetch("docs", office.copy)
    assert office.downloads == 2 and not office.copy.exists()


def fail_for_the_notes(office, reference):
    def give_up(moment):
        if moment.lacking == "'notes'":
            office.monkeypatch.setattr(Silence, "is_hopeless", lambda *_, **__: True)

    is_hopeless = Silence.is_hopeless
    with pytest.raises(NoSource, match=r"for 'notes'; .* does not have them\. .* --exclude"):
        office.bob.fetch(reference, office.copy, progress=give_up)
    office.monkeypatch.setattr(Silence, "is_hopeless", is_hopeless)


@pytest.mark.parametrize("versions", [1, *extended(17)])
def test_the_next_fetch_keeps_what_a_failed_one_has_of_an_earlier_version(office, versions):
    office.keep_editing()
    fail_for_the_notes(office, "docs")
    for _ in range(versions):  # the trackers keep 16
        office.rest()
    assert office.bob.fetch("docs", office.copy).bytes_resumed == len(FILM)
    assert office.is_copied(office.copy)


def give_the_agent_up_once_it_lacks(office):
    """Return a progress callback that ends the wait for the agent when no peer has the rest."""
    fetches, init = [], AgentFetch.__init__

    def noted(fetch, *arguments, **options):
        init(fetch, *arguments, **options)
        fetches.append(fetch)

    def progress(moment):
        if moment.lacking == "'notes'":
            fetches[0]._patience_s = -1

    office.monkeypatch.setattr(AgentFetch, "__init__", noted)
    return progress


def test_an_update_has_the_file_that_the_agent_waits_for(office):
    office.bob.fetch("docs", office.copy)
    (office.copy / "film").unlink()
    office.keep_editing()
    office.written.clear()
    progress = give_the_agent_up_once_it_lacks(office)
    fetched = office.with_agent().fetch("docs", office.copy, update=True, progress=progress)
    assert (fetched.version, fetched.by_agent) == (1, False)
    assert (office.copy / "film").read_bytes() == FILM
    assert sum(office.written) < 1.5 * len(FILM)  # the film came from the agent's partial


@pytest.mark.parametrize("first", ["runs", "was cancelled"])
def test_an_agent_copies_what_it_has_of_another_version(office, monkeypatch, first):
    bob, stop, moments = office.with_agent(), threading.Event(), []
    monkeypatch.setattr(Download, "_lacking", lambda _: "")  # so its partial is not passed on
    office.keep_editing()
    with ThreadPoolExecutor() as pool, ExitStack() as ends:
        ends.callback(stop.set)
        job = pool.submit(
            bob.fetch, "docs@v1", office.top / "first", cancel=stop, progress=moments.append
        )
        wait_until(lambda: moments and moments[-1].bytes_done == len(FILM), "the film is there")
        if first == "was cancelled":
            stop.set()
            assert isinstance(job.exception(LIMIT_S), Cancelled)
            wait_until(lambda: not any(map(is_held, office.top.glob(PARTIALS))), "the agent stops")
        office.rest()
        fetched = bob.fetch("docs", office.copy)
    assert fetched.by_agent and fetched.bytes_resumed == len(FILM) and office.is_copied(office.copy)


@pytest.mark.parametrize("has_agent", [False, True])
def test_a_cancelled_update_says_that_the_copy_is_unchanged(office, has_agent):
    office.bob.fetch("docs", office.copy)
    office.rest()
    office.keep_editing()
    bob, stop = office.with_agent() if has_agent else office.bob, threading.Event()
    with pytest.raises(Cancelled, match="copy is unchanged"):
        bob.fetch(
            "docs",
            office.copy,
            update=True,
            cancel=stop,
            progress=lambda one: one.lacking and stop.set(),
        )
    assert (office.copy / "notes").read_bytes() == b"first"


def test_an_unchanged_file_can_be_had_while_another_is_edited(office):
    office.keep_editing()
    office.bob.fetch("docs", office.copy, include="film")
    with office.bob.open("docs", "film") as file:
        assert file.read() == (office.copy / "film").read_bytes() == FILM
    assert len(office.bob.list_files("docs").files) == 2


def test_an_edited_file_comes_from_another_peer(office):
    office.peer().fetch("docs", office.top / "seeded", seed=True)
    office.monkeypatch.setattr(settling, "QUIET_S", NEVER)
    office.save("notes", b"other")
    assert office.bob.fetch("docs@v1", office.copy).version == 1
    assert (office.copy / "notes").read_bytes() == b"first"


@pytest.mark.parametrize("has_agent", [False, True])
def test_an_edited_file_opens_in_the_next_version(office, monkeypatch, has_agent):
    bob, waits, wait = office.with_agent() if has_agent else office.bob, [], arriving._left_s
    monkeypatch.setattr(arriving, "_left_s", lambda *one: waits.append(one[1]) or wait(*one))
    office.keep_editing()
    with ThreadPoolExecutor() as pool:
        job = pool.submit(bob.open, "docs", "notes")
        wait_until(lambda: "all of notes" in waits or job.done(), "the call waits for the file")
        office.rest()
        with job.result(LIMIT_S) as file:
            assert (file.record.version, file.read()) == (2, b"last 1")
