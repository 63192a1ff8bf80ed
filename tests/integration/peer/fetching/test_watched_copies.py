"""A subscriber that compares only what the system reports must do what a full comparison does."""

import os
import random
import shutil
from contextlib import suppress

import pytest
from edited_trees import DIRECTORY, LARGE, OLD, described, edited, inodes
from further_cases import extended
from live_folders import count_as_large, lab_in

from peer.files.deliveries import watched_copy
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.records import record_directory
from peer.files.deliveries.stamps import are_reliable
from peer.files.deliveries.update import Update

PATHS = ["a", "b", "d", "d/e", "d/f", "d/g", "d/g/h", "d/g/k", "i/j", "i/l", "m/n/o"]


@pytest.fixture
def lab(tmp_path, monkeypatch):
    if not are_reliable(tmp_path):
        pytest.skip("the change times of this volume prove nothing")
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "cache"))
    count_as_large(monkeypatch)
    with lab_in(tmp_path) as lab:
        lab.watch()
        yield lab


@pytest.fixture
def regions(monkeypatch):
    """The region of each update, at its end."""
    seen, complete = [], Update.complete

    def noting(update, *arguments):
        directories = complete(update, *arguments)
        seen.append(update.plan.region)
        return directories

    monkeypatch.setattr(Update, "complete", noting)
    return seen


def owners_edit(chance, entries, number):
    path = chance.choice(PATHS)
    moved = entries.pop(chance.choice(PATHS), ...) if chance.random() < 0.2 else ...
    for other in [*entries]:
        if f"{other}/".startswith(f"{path}/") or path.startswith(f"{other}/"):
            del entries[other]
    text = f"ann {number}"
    choices = [text, text, text, f"#!{text}", text + LARGE, "", f"->{number}", DIRECTORY, ...]
    if (value := chance.choice(choices) if moved is ... else moved) is not ...:
        entries[path] = value


def users_edit(kind, top, path, other, text):
    place = top / path
    with suppress(OSError):
        if kind == "write" and not place.is_symlink():
            place.write_text(text)
        elif kind == "own":
            (place.parent / text).write_text(text)
        elif kind == "own folder":
            (place.parent / text).mkdir()
            (place.parent / text / "inner").write_text(text)
        elif kind == "delete":
            shutil.rmtree(place) if place.is_dir() else place.unlink()
        elif kind == "rename":
            place.rename(top / other)
        elif kind == "mode" and place.is_file():
            place.chmod(place.stat().st_mode ^ 0o100)
        elif kind == "replace folder" and place.is_dir():
            shutil.copytree(place, top.parent / text, symlinks=True)
            shutil.rmtree(place)
            (top.parent / text).rename(place)


@pytest.mark.parametrize("is_live", [False, True], ids=["whole", "live"])
@pytest.mark.parametrize("seed", [0, *extended(*range(1, 20))])
def test_a_region_gives_what_a_full_comparison_gives(lab, regions, seed, is_live):
    chance, entries, watched = random.Random(seed), {"anchor/file": "anchor"}, lab.watched
    copies = lab.top / "box/copy", lab.top / "full/copy"
    kinds = ["write", "own", "own folder", "delete", "rename", "mode", "replace folder"]
    for number in range(20):
        for inner in range(chance.randint(1, 3)):
            owners_edit(chance, entries, 10 * number + inner)
        entries["anchor/count"] = str(number) if chance.random() < 0.3 else "0"
        if number and chance.random() < 0.6:
            edit = chance.choice(kinds), *chance.sample(PATHS, 2), f"bob {number}"
            for copy in copies:
                users_edit(edit[0], copy, *edit[1:])
        lab.publish(entries, is_live=is_live)
        outcomes = []
        for copy, lab.watched in zip(copies, (watched, None), strict=True):
            got = lab.follow(copy)
            told = got.deleted, got.edited, got.own_files, got.set_aside, got.missing
            outcomes.append((described(copy), told))
        assert outcomes[0] == outcomes[1], number
    assert not all(region.is_whole for region in regions)


def followed(lab, *edits):
    entries = OLD
    for edit in ({}, *edits):
        lab.publish(entries := edited(entries, edit), is_live=False)
        lab.follow()
    return entries


def test_one_edit_compares_one_file_and_two_in_a_directory_still_change_at_once(lab, regions):
    entries = followed(lab, {"top": "first"}, {"top": "second"}, {"b/four": "new"})
    assert "b/four" in regions[-1].tops
    assert not regions[-1].covers("b/c/three")
    before = inodes(lab.copy)
    lab.publish(entries := edited(entries, {"a/one": "x", "a/two": "y"}), is_live=False)
    lab.follow()
    after = inodes(lab.copy)
    assert described(lab.copy) == entries
    assert {x for x in ("a", "a/empty", "b") if before[x] != after[x]} == {"a"}


def test_a_write_through_a_link_elsewhere_is_found_in_its_turn(lab, monkeypatch):
    entries = followed(lab, {"top": "first"}, {"top": "second"})
    os.link(lab.copy / "b/four", lab.top / "elsewhere")
    (lab.top / "elsewhere").write_text("mine")
    monkeypatch.setattr(watched_copy, "FILES_PER_S", 1e9)
    lab.publish(entries := edited(entries, {"top": "third"}), is_live=False)
    lab.follow()
    assert described(lab.copy) == entries | {"b/four.kept": "mine"}


def test_a_replaced_destination_is_compared_as_a_whole(lab):
    entries = followed(lab, {"top": "first"}, {"top": "second"})
    lab.copy.parent.rename(lab.top / "away")
    shutil.copytree(lab.top / "away", lab.copy.parent, symlinks=True)
    (lab.copy / "b/four").unlink()
    lab.publish(entries := edited(entries, {"top": "third"}), is_live=False)
    lab.follow()
    assert described(lab.copy) == entries


def test_another_folder_in_the_place_of_a_live_copy_has_no_edits(lab):
    for number in range(3):
        lab.publish(edited(OLD, {"a/one": str(number)}))
        lab.follow()
    lab.copy.rename(lab.top / "away")
    lab.copy.mkdir()
    (lab.copy / "top").write_text("mine")
    lab.publish(OLD)
    lab.follow()
    assert described(lab.copy) == OLD | {"top.kept": "mine"}


def test_a_subscriber_learns_that_another_fetch_has_distrusted_the_stamps(lab):
    followed(lab, {"top": "first"}, {"top": "second"})
    (written := WrittenVersions(lab.copy, "lab")).load()
    assert lab.watched.record_of(lab.copy, written.manifests).is_reliable
    Inventory(lab.copy, manifests=written.manifests, verify=True)
    assert not lab.watched.record_of(lab.copy, written.manifests).is_reliable


def test_another_process_knows_each_file_from_the_small_records(lab):
    followed(lab, *({"top": str(n), f"a/new{n}": "n", "a/two": ...} for n in range(6)))
    (written := WrittenVersions(lab.copy, "lab")).load()
    [version] = written.manifests.values()
    known = Inventory(lab.copy, manifests=written.manifests)
    assert known.version is version
    sources = [*filter(None, map(known.source_of, version.files))]
    for source in sources:
        source.check(os.lstat(source.path))
    assert len(sources) >= len(version.files) - 2, "a change time may look coarse by chance"
    assert len([*record_directory(lab.copy).glob("*.files")]) <= 2


def test_a_lost_base_of_the_record_is_written_again(lab):
    entries = followed(lab, {"top": "first"})
    for file in record_directory(lab.copy).glob("*.files"):
        file.unlink()
    version = lab.publish(edited(entries, {"top": "second"}), is_live=False)
    lab.follow()
    (written := WrittenVersions(lab.copy, "lab")).load()
    assert [*written.manifests] == [version.content]
