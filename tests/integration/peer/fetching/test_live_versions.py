"""If a test here fails, people cannot work in their copy of a live folder."""

import errno
import os
from contextlib import nullcontext
from pathlib import Path

import pytest
from edited_trees import EDITS, LARGE, OLD, described, edited, inodes
from fleet.agent_world import running_agent, socket_directory
from live_folders import NAME, lab_in
from store_driver import PIECE
from waiting import LIMIT_S

from peer import NoSource
from peer.fetching import live_versions
from peer.files.deliveries import merging
from peer.files.deliveries.records import record_directory
from peer.files.destination import partials_at
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import files as fs

WORK = {"report": "one", "config": "ann", "tables/a": "1,2"}


@pytest.fixture
def lab(tmp_path):
    with lab_in(tmp_path) as made:
        yield made


def start_agent(lab):
    socket = lab.ends.enter_context(socket_directory()) / "s"
    lab.ends.enter_context(running_agent(lab.top / "store", lab.trackers, socket))
    lab.bob = lab.peer(agent=str(socket))


def directories(top):
    return {".": top.stat().st_ino} | {x: n for x, n in inodes(top).items() if (top / x).is_dir()}


@pytest.mark.parametrize("way", ["follow", "update"])
@pytest.mark.parametrize("edit", EDITS)
def test_the_directories_of_both_versions_stay(lab, way, edit):
    lab.publish(OLD)
    getattr(lab, way)()
    before = directories(lab.copy)
    lab.publish(new := edited(OLD, EDITS[edit]))
    getattr(lab, way)()
    after = directories(lab.copy)
    assert described(lab.copy) == new
    assert {x: n for x, n in before.items() if x in after}.items() <= after.items()
    assert os.listdir(lab.copy.parent) == ["copy"]  # noqa: PTH208


@pytest.mark.full
@pytest.mark.parametrize("way", ["follow", "update"])
@pytest.mark.parametrize("link", [False, True])
def test_the_directories_stay_if_an_agent_brings_the_files(lab, way, link):
    start_agent(lab)
    lab.copy.mkdir(parents=True)
    top = directories(lab.copy)
    lab.publish(OLD)
    assert getattr(lab, way)(link=link).by_agent
    before = directories(lab.copy)
    lab.publish(new := edited(OLD, EDITS["two far apart"]))
    getattr(lab, way)(link=link)
    assert described(lab.copy) == new
    assert directories(lab.copy) == before | top


def save_by_rename(place):
    place.with_name("draft").write_text("bob")
    place.with_name("draft").replace(place)


def make_symlink(place):
    place.unlink()
    place.symlink_to("report")


@pytest.mark.parametrize(
    ("change", "left"),
    [
        (lambda place: place.write_text("bob"), "bob"),
        (save_by_rename, "bob"),
        (make_symlink, "->report"),
    ],
)
def test_an_edit_stays_until_the_owner_changes_that_file(lab, change, left):
    lab.publish(WORK)
    lab.follow()
    change(lab.copy / "config")
    lab.publish(second := WORK | {"report": "two"})
    assert lab.follow().edited == ("config",)
    assert described(lab.copy) == second | {"config": left}
    lab.publish(third := second | {"config": "new"})
    assert lab.follow().edited == ()
    assert described(lab.copy) == third | {"config.kept": left}


def test_a_changed_mode_stays_too(lab):
    lab.publish(WORK)
    lab.follow()
    (lab.copy / "config").chmod(0o755)
    lab.publish(second := WORK | {"report": "two"})
    lab.follow()
    assert described(lab.copy) == second | {"config": "#!ann"}


@pytest.mark.full
@pytest.mark.parametrize("link", [False, True])
def test_an_edit_stays_if_an_agent_brings_the_files(lab, link):
    start_agent(lab)
    lab.publish(WORK)
    lab.follow(link=link)
    save_by_rename(lab.copy / "config")
    lab.publish(second := WORK | {"report": "two"})
    assert lab.follow(link=link).edited == ("config",)
    assert described(lab.copy) == second | {"config": "bob"}


def test_an_edit_outlasts_a_restart_while_the_owner_is_away(lab):
    lab.publish(WORK)
    lab.follow()
    (lab.copy / "config").write_text("bob")
    lab.leave()
    lab.bob = lab.peer()
    fetched = lab.follow()
    assert (fetched.already_there, fetched.edited, fetched.missing) == (True, ("config",), ())
    assert described(lab.copy) == WORK | {"config": "bob"}


def test_the_record_of_a_whole_version_tells_an_edit_too(lab):
    lab.publish(WORK, is_live=False)
    lab.follow()
    assert not (record_directory(lab.copy) / "settled").exists(), "as release 0.9.0 leaves it"
    (lab.copy / "config").write_text("bob")
    lab.publish(second := WORK | {"report": "two"})
    lab.bob = lab.peer()
    lab.follow()
    assert described(lab.copy) == second | {"config": "bob"}


@pytest.mark.parametrize("second", [WORK, WORK | {"report": "two"}], ids=["same", "newer"])
def test_without_a_record_the_file_of_the_owner_wins(lab, second):
    lab.publish(WORK)
    lab.update()
    (lab.copy / "config").write_text("bob")
    lab.publish(second)
    lab.follow()
    assert described(lab.copy).items() >= (second | {"config.kept": "bob"}).items()


def test_a_version_that_is_not_live_sets_every_edit_aside(lab):
    lab.publish(WORK)
    lab.follow()
    (lab.copy / "config").write_text("bob")
    lab.publish(second := WORK | {"report": "two"}, is_live=False)
    lab.follow()
    assert described(lab.copy) == second | {"config.kept": "bob"}


def test_what_an_update_has_brought_is_no_edit(lab, monkeypatch):
    monkeypatch.setenv("P2P_HASH_CACHE", str(lab.top / "hashes"))
    lab.publish(WORK)
    lab.follow()
    lab.publish(WORK | {"config": "on", "draft": "d"})
    lab.update()
    lab.publish(WORK)
    assert lab.follow().edited == ()
    assert described(lab.copy) == WORK


@pytest.mark.parametrize("inside", ["", "tables"])
def test_an_update_runs_inside_a_copy_but_in_no_other_folder(lab, monkeypatch, inside):
    monkeypatch.setenv("P2P_HASH_CACHE", str(lab.top / "hashes"))
    lab.publish(WORK)
    lab.bob.fetch(NAME, lab.copy)
    lab.publish(second := WORK | {"report": "two", "tables/a": "3"})
    monkeypatch.chdir(lab.copy / inside)
    lab.update()
    assert (described(lab.copy), Path.cwd()) == (second, lab.copy / inside)
    with pytest.raises(LocalError, match="working directory"):
        lab.bob.fetch(NAME, lab.copy.parent, update=True)


def test_the_wait_for_a_file_fits_into_the_deadline(lab, monkeypatch):
    monkeypatch.setattr(live_versions, "WAIT_PART", 0.2 / LIMIT_S)
    lab.publish(WORK, withheld=["config"])
    with pytest.raises(NoSource, match="'config'"):
        lab.bob.fetch(NAME, lab.copy, deadline_s=LIMIT_S, stall_timeout_s=1000 * LIMIT_S)


def test_the_error_names_the_version_that_a_follower_still_serves(lab):
    lab.publish(WORK)
    with lab.bob.fetch(NAME, lab.top / "kept", seed=True):
        lab.publish(WORK | {"report": "two"})
        lab.leave()
        with pytest.raises(NoSource, match="An earlier version is served: lab@v1"):
            lab.peer().fetch(NAME, lab.copy, stall_timeout_s=0.1)


def test_the_error_of_an_old_numbered_version_names_the_fetch_that_works(lab):
    lab.publish(WORK, withheld=["config"])
    lab.publish(second := WORK | {"config": "two"})
    with pytest.raises(NoSource, match="newer version: lab@v2") as caught:
        lab.bob.fetch(f"{NAME}@v1", lab.copy, stall_timeout_s=1)
    assert "repeat the fetch" not in str(caught.value) and "Fetch again" not in str(caught.value)
    lab.update()
    assert described(lab.copy) == second


@pytest.mark.parametrize("delete", [False, True])
def test_an_update_makes_each_published_file_right(lab, delete):
    lab.publish(WORK)
    lab.update()
    (lab.copy / "config").write_text("bob")
    (lab.copy / "tables/own").write_text("bob")
    lab.publish(second := WORK | {"report": "two"})
    lab.update(delete=delete)
    own = {} if delete else {"config.kept": "bob", "tables/own": "bob"}
    assert described(lab.copy) == second | own


@pytest.mark.parametrize("by_agent", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_first_fetch_delivers_the_rest_and_names_the_file_that_nobody_serves(lab, by_agent):
    if by_agent:
        start_agent(lab)
    lab.publish(WORK, withheld=["config"])
    with pytest.raises(NoSource, match=r"no peer has 'config'.*--update") as caught:
        lab.bob.fetch(NAME, lab.copy)
    assert caught.value.missing == ("config",)
    assert described(lab.copy) == edited(WORK, {"config": ...})
    lab.publish(WORK)
    lab.update()
    assert described(lab.copy) == WORK


@pytest.mark.parametrize("withheld", ["copy", "original"])
def test_a_file_arrives_although_nobody_serves_its_twin(lab, withheld):
    twins = {"copy": LARGE[: 2 * PIECE], "original": LARGE[: 2 * PIECE], "other": "o"}
    lab.publish(twins, withheld=[withheld], piece_bytes=2 * PIECE)
    assert lab.follow().missing == ()
    assert described(lab.copy) == twins


def test_an_update_leaves_the_old_state_of_a_file_that_nobody_serves(lab):
    lab.publish(WORK)
    lab.update()
    lab.publish({"report": "two", "config": "new"}, withheld=["config"])
    with pytest.raises(NoSource, match="'config'"):
        lab.update()
    assert described(lab.copy) == {"report": "two", "config": "ann"}


def test_a_deletion_arrives_although_the_owner_serves_no_piece(lab):
    lab.publish(WORK)
    lab.follow()
    lab.publish({"config": "new"}, withheld=["config"])
    assert lab.follow().missing == ("config",)
    assert described(lab.copy) == {"config": "ann"}


@pytest.mark.parametrize("by_id", [False, True])
def test_any_other_version_arrives_whole_or_not_at_all(lab, by_id):
    record = lab.publish(WORK, withheld=["config"], is_live=by_id)
    with pytest.raises(NoSource) as caught:
        lab.bob.fetch(record.content if by_id else NAME, lab.copy, stall_timeout_s=0.2)
    assert (caught.value.missing, lab.copy.exists()) == ((), False)


def test_a_file_that_arrives_late_replaces_its_old_state_without_a_copy(lab):
    lab.publish(WORK)
    lab.follow()
    for text in ("two", "three"):
        lab.publish(last := WORK | {"report": text, "config": "new"}, withheld=["config"])
        lab.bob = lab.peer()
        assert lab.follow().missing == ("config",)
        assert described(lab.copy) == last | {"config": "ann"}
    lab.publish(last)
    assert lab.follow().missing == ()
    assert described(lab.copy) == last
    assert len([*record_directory(lab.copy).glob("*.manifest")]) == 1


@pytest.mark.parametrize("way", ["follow", "update"])
def test_the_pieces_of_an_unfinished_file_stay_for_the_next_fetch(lab, way):
    lab.publish(WORK | {"longer": LARGE})
    getattr(lab, way)()
    lab.publish(WORK | {"longer": LARGE + "more"}, withheld=["longer"])
    with pytest.raises(NoSource) if way == "update" else nullcontext():
        getattr(lab, way)()
    (part,) = partials_at(lab.copy)
    assert (part / "longer").read_text()[: 3 * PIECE] == LARGE


@pytest.mark.parametrize("is_live", [True, False])
@pytest.mark.parametrize("save", [lambda place: place.write_text("bob"), save_by_rename])
@pytest.mark.parametrize(
    ("edit", "left"),
    [({"config": "new"}, {"config.kept": "bob"}), ({"config": ...}, {"config": "bob"})],
)
def test_a_save_just_before_the_rename_is_not_lost(lab, monkeypatch, is_live, save, edit, left):
    lab.publish(WORK, is_live=is_live)
    lab.follow()
    (lab.copy / "own").write_text("own")  # so that no version is exchanged as a whole
    rename, saves, place = fs.rename_with_flags, [save], lab.copy / "config"

    def after_a_save(one, other, flags):
        if saves and place in (one, other):
            saves.pop()(place)
        rename(one, other, flags)

    monkeypatch.setattr(fs, "rename_with_flags", after_a_save)
    lab.publish(second := edited(WORK, edit), is_live=is_live)
    lab.follow()
    assert described(lab.copy) == second | left | {"own": "own"}


def test_a_volume_that_exchanges_no_names_takes_a_live_version(lab, monkeypatch):
    monkeypatch.setattr(merging, "exchanges_names", lambda _: False)
    lab.publish(WORK)
    lab.follow()
    (lab.copy / "config").write_text("bob")
    lab.publish(second := WORK | {"report": "two", "config": "new"})
    lab.follow()
    assert described(lab.copy) == second | {"config.kept": "bob"}


@pytest.fixture
def without_exchange(lab, monkeypatch):
    """A follower's copy on a volume such as NFS, whose next version changes ``config``."""

    def refuse(*_):
        raise OSError(errno.EINVAL, "no such rename")

    monkeypatch.setattr(fs, "rename_with_flags", refuse)
    monkeypatch.setattr(merging, "exchanges_names", lambda _: False)
    lab.publish(WORK, is_live=False)
    lab.follow()
    lab.publish(second := WORK | {"config": "new"}, is_live=False)
    return second


@pytest.mark.parametrize(
    ("step", "save"),
    [("replace", lambda place: place.write_text("bob")), ("link", save_by_rename)],
)
def test_a_save_after_the_check_stays_without_an_exchange(
    lab, monkeypatch, without_exchange, step, save
):
    call, saves, place = getattr(fs, step), [save], lab.copy / "config"

    def after_a_save(one, other, **options):
        if saves and place in (one, other):
            saves.pop()(place)
        call(one, other, **options)
        assert place.exists()

    monkeypatch.setattr(fs, step, after_a_save)
    lab.follow()
    assert described(lab.copy) == without_exchange | {"config.kept": "bob"}


@pytest.mark.parametrize("has_links", [True, False])
def test_an_unedited_file_goes_without_an_exchange(lab, monkeypatch, without_exchange, has_links):
    def refuse(*_):
        raise OSError(errno.EPERM, "no hard links")

    if not has_links:
        monkeypatch.setattr(fs, "link", refuse)
    lab.follow()
    assert described(lab.copy) == without_exchange


def test_a_second_name_that_a_kill_has_left_makes_no_second_copy(lab, without_exchange):
    os.link(lab.copy / "config", lab.copy / ".config.p2p-switch")
    (lab.copy / "config").write_text("bob")
    lab.follow()
    assert described(lab.copy) == without_exchange | {"config.kept": "bob"}
