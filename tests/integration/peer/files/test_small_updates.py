"""If a test here fails, an update by a peer costs more than its change, or a kill spoils it."""

import os
import signal
import subprocess
import sys

import pytest
from destinations import download
from edited_trees import (
    EDITS,
    LARGE,
    OLD,
    Copy,
    age,
    changed_by,
    described,
    edited,
    inodes,
    published,
    with_new_date,
)
from fake_client import FakeClient

from peer import Peer
from peer.files.deliveries import inventory, stamps
from peer.files.partials import resume
from peer.files.source import scan

UPDATE = """
import sys
from pathlib import Path
from peer.files.deliveries.ownership import Ownership
from peer.files.source.scan import scan
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.fleet.store.copying import copy_out
source, dest = map(Path, sys.argv[1:3])
(written := WrittenVersions(dest)).load()
owned = Ownership(written, follows=sys.argv[3] == "True")
copy_out(scan(source, piece_bytes=16384), dest, update=True, owned=owned)
"""


class Lab:
    """Ann shares a folder, and Bob has a copy."""

    def __init__(self, top, ann, bob):
        self.source, self.copy, self.ann, self.bob = top / "source", top / "copy", ann, bob
        self.shared = None

    def publish(self, entries):
        if self.shared is not None:
            self.shared.close()
        published(self.source, entries)
        self.shared = self.ann.share(self.source, "docs", replace=True)

    def update(self, **options):
        return self.bob.fetch("docs", self.copy, update=True, **options)


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "hashes"))
    trackers = FakeClient()
    with Peer(client=trackers, peer_id="ann") as ann, Peer(client=trackers, peer_id="bob") as bob:
        (made := Lab(tmp_path, ann, bob)).publish(OLD)
        made.update()
        yield made


@pytest.fixture
def reads(lab, monkeypatch):
    """The files of the copy that are hashed, once an update has synced them."""
    lab.update()
    if not stamps.are_reliable(lab.copy):
        pytest.skip("the change times of this file system do not show every write")
    paths, plain_open, plain_read = set(), resume._open, scan.read_exactly

    def note(place):
        if place.startswith(f"{lab.copy}/"):
            paths.add(place.removeprefix(f"{lab.copy}/"))

    monkeypatch.setattr(resume, "_open", lambda place: note(place) or plain_open(place))
    monkeypatch.setattr(scan, "read_exactly", lambda *x: note(x[3].path) or plain_read(*x))
    return paths


def test_an_update_fetches_and_reads_only_what_has_changed(lab, reads):
    entries = OLD
    for edit in ({"a/one": "new", "b/four": "newer"}, {"top": "newest"}):
        lab.publish(entries := edited(entries, edit))
        reads.clear()
        fetched = lab.update()
        assert described(lab.copy) == entries
        assert reads == edit.keys()
        assert fetched.bytes - fetched.bytes_resumed == len("".join(edit.values()))


def test_a_copy_that_is_there_is_read_only_on_request(lab, reads):
    assert lab.update().already_there
    assert reads == set()
    assert lab.update(verify=True).already_there
    assert "large" in reads


def test_a_large_first_copy_spares_the_first_update_its_reading(lab, reads, monkeypatch):
    monkeypatch.setattr(inventory, "mount_of", lambda _: b"as from Linux 6.8 on")
    lab.publish(entries := {"weights": "w" * 17 * 2**20, "notes": "old"})
    lab.copy.rename(lab.copy.with_name("aside"))
    lab.bob.fetch("docs", lab.copy)
    lab.publish(edited(entries, {"notes": "new"}))
    lab.update()
    assert reads == {"notes"}


def test_a_copy_without_a_record_keeps_its_dates(lab, monkeypatch):
    monkeypatch.setenv("P2P_HASH_CACHE", "off")
    age(lab.copy)
    lab.publish(new := edited(OLD, edit := EDITS["two far apart"]))
    lab.update()
    assert (described(lab.copy), with_new_date(lab.copy)) == (new, changed_by(edit))


def test_a_destination_that_keeps_changing_still_gets_the_version(lab):
    victims, spoiled = ["top", "b/four", "b/c/three"], set()

    def spoil(download):
        def confirm():
            (lab.copy / victims.pop()).write_text("mine")

        if download not in spoiled:
            spoiled.add(download)
            object.__setattr__(download._options, "confirm", confirm)

    lab.publish(new := edited(OLD, EDITS["one file"]))
    lab.update(on_start=spoil)
    kept = dict.fromkeys(["top.kept", "b/four.kept", "b/c/three.kept"], "mine")
    assert (described(lab.copy), victims) == (new | kept, [])


def test_a_copy_that_seeds_serves_the_files_that_stayed(lab, tmp_path):
    lab.publish(new := edited(OLD, {"a/one": "new", "b/large": LARGE + "!"}))
    with lab.update(seed=True), Peer(client=lab.ann.client, peer_id="carl") as carl:
        lab.shared.close()
        assert described(carl.fetch("docs", tmp_path / "third").path) == new


@pytest.mark.parametrize("follows", [False, True])
@pytest.mark.parametrize("stage", ["update.linked", "merge.moved"])
def test_the_links_of_a_killed_update_make_no_later_one_copy(tmp_path, follows, stage):
    (dest := Copy(tmp_path, download, follows)).get(OLD)
    before = inodes(dest.place)["large"]
    published(tmp_path / "middle", middle := edited(OLD, EDITS["two far apart"]))
    words = [sys.executable, "-c", UPDATE, tmp_path / "middle", dest.place, str(follows)]
    done = subprocess.run(words, env={**os.environ, "P2P_FAILPOINT": stage}, check=False)
    assert done.returncode == -signal.SIGKILL
    assert (dest.place / "large").stat().st_nlink == 2
    assert described(dest.place) == (OLD if stage == "update.linked" else middle)
    dest.get(new := edited(OLD, {"top": "new", "b/four": "new"}), free=lambda _: 100)
    assert (described(dest.place), inodes(dest.place)["large"]) == (new, before)
