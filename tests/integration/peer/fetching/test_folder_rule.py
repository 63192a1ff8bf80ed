"""An update destroys only what a fetch has written, whichever folder it is given."""

import os

import pytest
from edited_trees import IS_POSIX, LARGE, described, inodes, published
from live_folders import NAME, lab_in

from peer.files.deliveries import known_files
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.ownership import Ownership
from peer.files.deliveries.records import note_shared
from peer.files.destination import Occupied
from peer.files.partials import resume
from peer.files.source.scan import scan
from peer.fleet.store.copying import copy_out
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import stamps as stats

ONE = {"config": "1", "large": LARGE, "old/shard": "old", "same": "same"}
TWO = {"config": "2", "large": LARGE + "!", "new/shard": "new", "same": "same"}
if IS_POSIX:
    ONE["to"], TWO["to"] = "->same", "->config"
THREE = TWO | {"config": "3", "same": "changed"}


@pytest.fixture(params=["off", "on"], ids=["no hash cache", ""])
def lab(request, tmp_path, monkeypatch):
    cache = "off" if request.param == "off" else str(tmp_path / "hashes")
    monkeypatch.setenv("P2P_HASH_CACHE", cache)
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    with lab_in(tmp_path) as made:
        made.copy = made.copy.with_name(NAME)  # also the default destination
        made.copy.parent.mkdir()
        yield made


@pytest.fixture(params=["get", "follow"])
def update(request, lab):
    """One update by a program that has just started."""

    def run(**options):
        lab.bob = lab.peer()
        return lab.update(**options) if request.param == "get" else lab.follow(**options)

    run.follows = request.param == "follow"
    return run


def release(lab, entries, name=NAME):
    return lab.publish(entries, is_live=False, name=name)


def write(top, files):
    for path, text in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text(text)


# -- a listed version ------------------------------------------------------------------------------


@pytest.mark.parametrize("record", ["none", "of a later version", "of another name"])
def test_a_folder_that_equals_a_listed_version_is_a_copy(lab, update, record):
    release(lab, ONE)
    if record != "none":
        name = NAME if record == "of a later version" else "other"
        release(lab, THREE, name)
        lab.bob.fetch(name, lab.copy)
    published(lab.copy, ONE)
    release(lab, TWO)
    fetched = update(dest=f"{lab.copy.parent}/")
    assert (described(lab.copy), fetched.set_aside) == (TWO, ())


def test_a_folder_that_is_already_there_is_a_copy_from_then_on(lab, update):
    release(lab, ONE)
    published(lab.copy, ONE)
    assert update().already_there
    lab.trackers.remove(NAME)
    release(lab, TWO)
    update()
    assert described(lab.copy) == TWO


def test_selected_files_that_equal_a_served_version_are_a_copy(lab):
    published(lab.copy, {"config": "1", "mine": "m"})
    published(first := lab.top / "first", ONE)
    with lab.ann.share(first, NAME):
        release(lab, TWO)
        lab.update(include="config")
    assert described(lab.copy) == {"config": "2", "mine": "m"}


@pytest.mark.parametrize("looks_first", [False, True], ids=["", "after an update without change"])
def test_the_owners_folder_is_no_copy(lab, update, looks_first):
    published(lab.copy, ONE)
    with lab.ann.share(lab.copy, NAME):
        assert not looks_first or update().already_there
    release(lab, TWO)
    if not update.follows:
        with pytest.raises(Occupied, match=r"from which you have shared.*--delete"):
            update()
        assert described(lab.copy) == ONE
        return
    update()
    release(lab, THREE)
    update()
    kept = {"config.kept": "1", "large.kept": LARGE, "old/shard": "old", "same.kept": "same"}
    found = described(lab.copy)
    assert {x: one for x, one in found.items() if x != "to.kept"} == THREE | kept


def test_the_owners_folder_is_known_after_a_move(lab):
    published(before := lab.top / "before", ONE)
    if not stats.birth_time_ns(before):
        pytest.skip("this volume has no birth times")
    lab.ann.share(before, NAME).close()
    before.rename(lab.copy)
    release(lab, TWO)
    with pytest.raises(Occupied, match="from which you have shared"):
        lab.update()


@pytest.mark.parametrize("is_each", [False, True], ids=["", "with its directory"])
def test_a_subscriber_sets_the_owners_single_file_aside(lab, is_each):
    lab.copy.write_text("hers")
    (shared,) = lab.ann.share_each(lab.copy.parent) if is_each else [lab.ann.share(lab.copy, NAME)]
    shared.close()
    (lab.top / "his").write_text("his")
    with lab.ann.share(lab.top / "his", NAME, replace=True):
        lab.follow()
    assert described(lab.copy.parent) == {NAME: "his", f"{NAME}.kept": "hers"}


def test_a_copy_from_which_its_user_has_shared_is_still_a_copy(lab, update):
    release(lab, ONE)
    update()
    note_shared(lab.copy)
    release(lab, TWO)
    update()
    assert described(lab.copy) == TWO


# -- a recorded copy -------------------------------------------------------------------------------


def test_own_files_stay_and_edits_are_set_aside(lab, update):
    release(lab, ONE)
    lab.bob.fetch(NAME, lab.copy)
    lab.trackers.remove(NAME)
    write(lab.copy, own := {"notes": "n", "__pycache__/a": "a", "old/mine": "m"})
    write(lab.copy, {"config": "edit", "same": "also", "new": "in the way"})
    release(lab, TWO)
    fetched = update()
    kept = {"config.kept": "edit", "new.kept": "in the way", "same.kept": "also"}
    assert described(lab.copy) == TWO | own | kept
    assert (fetched.set_aside, fetched.deleted) == ((*kept,), ("old/shard",))
    assert fetched.own_files == ("__pycache__", "notes", "old/mine")
    again = update()
    assert again.already_there and {*again.own_files} == {"__pycache__", "notes", "old", *kept}


def test_the_only_file_of_a_copy_may_be_edited(lab, update):
    release(lab, {"weights": "1"})
    update()
    write(lab.copy, {"weights": "mine"})
    release(lab, {"weights": "2"})
    update()
    assert described(lab.copy) == {"weights": "2", "weights.kept": "mine"}


def test_an_update_repairs_a_mode_and_damage_without_a_new_version(lab):
    release(lab, files := {"run": "#!r", "large": LARGE})
    lab.update()
    (lab.copy / "run").chmod(0o644)
    assert not lab.update().already_there
    assert described(lab.copy) == files
    write(lab.copy, {"large": LARGE[::-1]})
    lab.update(verify=True)
    assert described(lab.copy) == files | {"large.kept": LARGE[::-1]}


def test_each_selected_part_adds_to_the_record(lab):
    release(lab, ONE)
    lab.bob.fetch(NAME, lab.copy, include="config")
    lab.update(include="old")
    lab.trackers.remove(NAME)
    release(lab, TWO)
    lab.update()
    assert described(lab.copy) == TWO


def test_patterns_leave_the_users_matching_files_in_a_copy(lab):
    release(lab, ONE)
    lab.update()
    write(lab.copy, {"old/mine": "m", "same": "edit"})
    release(lab, TWO)
    lab.update(include=["old", "new", "config"])
    expected = {x: one for x, one in ONE.items() if x != "old/shard"}
    assert described(lab.copy) == expected | {
        "config": "2",
        "new/shard": "new",
        "old/mine": "m",
        "same": "edit",
    }


@pytest.mark.parametrize("delete", [False, True])
def test_patterns_delete_in_a_live_directory_that_has_other_files(lab, delete):
    lab.publish(first := {"a.csv": "a", "feb/old.csv": "old", "feb/readme": "r"})
    lab.update()
    lab.publish(second := {x: one for x, one in first.items() if x != "feb/old.csv"})
    assert lab.update(include="*.csv", delete=delete).deleted == ("feb/old.csv",)
    assert described(lab.copy) == second


def test_patterns_forget_neither_an_older_file_nor_an_edit_of_a_live_copy(lab):
    lab.publish(files := {"busy": "1", "config": "1", "edited": "1"})
    lab.follow()
    write(lab.copy, {"edited": "mine"})
    lab.publish(files := files | {"busy": "2"}, withheld=["busy"])
    lab.follow()
    lab.publish(files := files | {"config": "2"})
    lab.update(include="config")
    assert lab.follow().edited == ("edited",)
    assert described(lab.copy) == files | {"edited": "mine"}


def test_the_same_edit_is_kept_only_once(lab):
    release(lab, ONE)
    for text in "cache", "cache", "other", "cache":
        lab.update()
        write(lab.copy, {"config": text})
    lab.update()
    assert described(lab.copy) == ONE | {"config.kept": "cache", "config.kept-2": "other"}


def test_the_same_edit_is_kept_only_once_if_the_whole_folder_is_replaced(lab):
    for entries in ONE, TWO, ONE:
        release(lab, entries)
        lab.update()
        write(lab.copy, {"config": "cache"})
    assert described(lab.copy) == ONE | {"config": "cache", "config.kept": "cache"}


def test_own_files_do_not_move_through_a_new_symlink(lab, update):
    release(lab, {"lib/pkg/a": "a"})
    update()
    write(lab.copy, {"lib/pkg/mine": "m"})
    release(lab, second := {"lib": "->lib2", "lib2/pkg/a": "b"})
    assert update().set_aside == ("lib.kept",)
    assert described(lab.copy) == second | {"lib.kept/pkg/mine": "m"}


def test_a_final_slash_after_a_copy_gets_a_warning(lab, caplog):
    release(lab, ONE)
    lab.update()
    assert lab.update(f"{lab.copy}/").path == lab.copy / NAME
    assert "To update that copy, leave the '/' out" in caplog.text


def test_a_record_counts_for_nothing_once_its_files_are_gone(lab):
    release(lab, ONE)
    lab.update()
    lab.copy.rename(lab.top / "moved")
    write(lab.copy, own := {"config": "mine", "notes": "n"})
    with pytest.raises(Occupied, match="is not a copy"):
        lab.update()
    assert described(lab.copy) == own


def test_recorded_links_are_replaced_without_hashing(lab, monkeypatch):
    def link(entries, number):
        published(store := lab.top / f"store{number}", entries)
        for file in (one for one in store.rglob("*") if one.is_file()):
            file.chmod(0o444)
        (written := WrittenVersions(lab.copy, NAME)).load()
        return lambda scanned=scan(store): copy_out(  # noqa: B008
            scanned, lab.copy, update=True, link=True, owned=Ownership(written)
        )

    link(ONE, 1)()
    write(lab.copy, {"notes": "n"})
    (lab.copy / "config").unlink()
    write(lab.copy, {"config": "a longer edit"})
    second = link(TWO, 2)
    monkeypatch.setattr(resume, "_open", lambda place: pytest.fail(f"{place} was read"))
    monkeypatch.setattr(known_files, "_hashes_match", lambda place, *_: pytest.fail(f"{place}"))
    second()
    assert described(lab.copy) == TWO | {"notes": "n", "config.kept": "a longer edit"}
    assert inodes(lab.copy)["large"] == inodes(lab.top / "store2")["large"]


# -- a copy of another name ------------------------------------------------------------------------


@pytest.fixture
def other(lab):
    release(lab, ONE, "ann/lab")
    lab.bob.fetch("ann/lab", lab.copy)
    write(lab.copy, {"notes": "n"})
    release(lab, TWO)


@pytest.mark.usefixtures("other")
def test_the_copy_of_another_name_is_refused_unless_its_path_is_named(lab, update, caplog):
    with pytest.raises(Occupied, match=r"is a copy of ann/lab; .*old/shard.* name its path: -o /"):
        update(dest=f"{lab.copy.parent}/")
    assert described(lab.copy) == ONE | {"notes": "n"}
    update()
    assert described(lab.copy) == TWO | {"notes": "n"}
    assert "copy of ann/lab" in caplog.text and "3 files: config, large, old/shard" in caplog.text


@pytest.mark.usefixtures("other")
def test_a_copy_that_another_subscriber_uses_is_refused(lab, update):
    with WrittenVersions(lab.copy, "ann/lab").claimed(), pytest.raises(Occupied, match="running"):
        update()
    assert described(lab.copy) == ONE | {"notes": "n"}


def test_parts_of_two_names_share_a_folder(lab):
    release(lab, {"a": "1"}, "ann/lab")
    lab.bob.fetch("ann/lab", lab.copy)
    release(lab, {"b": "1"})
    lab.update(include="b")
    release(lab, {"b": "2"})
    lab.update()
    assert described(lab.copy) == {"a": "1", "b": "2"}


# -- any other folder ------------------------------------------------------------------------------


def test_get_changes_no_other_folder_and_says_what_delete_would_destroy(lab):
    write(lab.copy, own := {"tax/2025": "t", "config": "mine", "same": "same"})
    release(lab, ONE)
    harm = r"--delete \(delete=True\), which would delete 1 file \(tax/2025\) and overwrite 1 file"
    with pytest.raises(Occupied, match=rf"another destination.*{harm} \(config\)"):
        lab.update()
    assert (described(lab.copy), os.listdir(lab.copy.parent)) == (own, [NAME])  # noqa: PTH208
    assert lab.update(delete=True).deleted == ("tax/2025",)
    assert described(lab.copy) == ONE
    release(lab, THREE)
    lab.trackers.remove(f"{NAME}@v1")
    lab.update()
    assert described(lab.copy) == THREE


def test_patterns_are_refused_only_for_matching_files(lab):
    write(lab.copy, own := {"raw/shard": "measured", "notes": "n"})
    release(lab, ONE)
    with pytest.raises(Occupied, match=r"would delete 1 file \(raw/shard\)$"):
        lab.update(include="shard")
    lab.update(include="config")
    assert described(lab.copy) == own | {"config": "1"}


def test_a_subscriber_takes_each_file_of_another_folder_for_the_users(lab, caplog):
    write(lab.copy, {"tax": "t", "config": "mine", "same": "same"})
    for entries in TWO, THREE:
        release(lab, entries)
        lab.follow()
    assert described(lab.copy) == THREE | {"tax": "t", "config.kept": "mine", "same.kept": "same"}
    assert caplog.text.count("counts as yours: 3 files (config, same, tax)") == 1


def test_a_directory_does_not_replace_the_users_file(lab):
    lab.copy.write_text("mine")
    release(lab, ONE)
    with pytest.raises(Occupied, match=r"would delete 1 file \(lab\)"):
        lab.update()
    lab.update(delete=True)
    assert described(lab.copy) == ONE


def test_a_single_file_is_replaced_as_by_cp(lab):
    lab.copy.write_text("mine")
    (lab.top / "file").write_text("new")
    with lab.ann.share(lab.top / "file", NAME):
        lab.update()
    assert described(lab.copy.parent) == {NAME: "new"}


def get_file(lab, text, name=NAME, **options):
    (source := lab.top / "file").write_text(text)
    with lab.ann.share(source, name, replace=True):
        return lab.peer().fetch(name, lab.copy, **options)


@pytest.mark.parametrize("name", [NAME, "other"])
@pytest.mark.parametrize("new", ["one", "two"])
@pytest.mark.parametrize("is_renamed", [False, True])
@pytest.mark.parametrize("has_replaced", [False, True])
def test_an_edit_of_a_fetched_single_file_is_set_aside(lab, has_replaced, is_renamed, new, name):
    if has_replaced:
        lab.copy.write_text("old")
    get_file(lab, "one", update=has_replaced)
    (saved := lab.top / "saved" if is_renamed else lab.copy).write_text("bob")
    saved.replace(lab.copy)
    assert get_file(lab, new, name, update=True).set_aside == (f"{NAME}.kept",)
    assert described(lab.copy.parent) == {NAME: new, f"{NAME}.kept": "bob"}


def test_an_unedited_single_file_is_replaced_and_so_is_any_with_delete(lab):
    get_file(lab, "one")
    for text, name in ("two", NAME), ("three", "other"), ("four", NAME), ("", NAME), ("5", NAME):
        get_file(lab, text, name, update=True)
        assert described(lab.copy.parent) == {NAME: text}
    lab.copy.write_text("bob")
    get_file(lab, "six", update=True, delete=True)
    get_file(lab, "seven", update=True)
    assert described(lab.copy.parent) == {NAME: "seven"}


def test_a_single_file_that_a_killed_update_has_hidden_comes_back(lab):
    get_file(lab, "one")
    lab.copy.with_name(f".{NAME}.p2p-switch").write_text("bob")
    assert get_file(lab, "one", update=True).already_there
    assert described(lab.copy.parent) == {NAME: "one", f"{NAME}.kept": "bob"}


def test_a_folder_that_appears_during_the_fetch_loses_nothing(lab):
    release(lab, ONE)
    own = {"config": "mine", "notes": "n"}
    lab.update(on_manifest=lambda _: write(lab.copy, own))
    assert described(lab.copy) == ONE | {"config.kept": "mine", "notes": "n"}


def test_silent_trackers_do_not_turn_a_copy_into_another_folder(lab, update, monkeypatch):
    release(lab, ONE)
    published(lab.copy, ONE)
    release(lab, TWO)

    def silent(*_, **__):
        raise LocalError("no answer")

    monkeypatch.setattr(lab.trackers, "versions", silent)
    with pytest.raises(LocalError, match="no answer"):
        update()
    assert described(lab.copy) == ONE
