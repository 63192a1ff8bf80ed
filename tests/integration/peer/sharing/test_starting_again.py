"""A watched share that starts where an earlier one has ended, with a real tracker."""

import os
import shutil

import pytest
from click.testing import CliRunner
from mount_table import MountTable
from waiting import wait_until

import peer
from peer.cli.share import share
from peer.cli.uninstalling import layouts
from peer.files.source import hash_cache
from peer.sharing import record_places, records, settling, version_publisher
from tracker_raft import Conflict, OutcomeUnknown
from tracker_raft.testing import placeholder

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    monkeypatch.setattr(record_places, "user_state", lambda: tmp_path / "state")
    monkeypatch.setattr(settling, "QUIET_S", 10**6)
    return tmp_path / "state"


@pytest.fixture
def docs(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/report").write_text("one")
    return tmp_path / "docs"


@pytest.fixture
def ann(tracker_cluster):
    with peer.Peer() as one:
        yield one


def run(path, **options):
    """Run a watched share until its peer closes, and return its version."""
    with peer.Peer() as one:
        return one.share(path, "docs", watch=True, **options).version


def edit(docs):
    with (docs / "report").open("a") as file:
        file.write("more")


def test_the_same_share_goes_on_each_morning(ann, docs, state, tmp_path, monkeypatch):
    assert [run(docs, exclude=["*.a", "*.b"]) for _ in range(2)] == [1, 1]
    edit(docs)
    (tmp_path / "link").symlink_to(docs)
    monkeypatch.chdir(tmp_path)
    assert run("./link/", exclude=["*.b", "*.a", "*.b"], tag="live", meta={"day": 2}) == 2
    assert run(docs, exclude=["*.a", "*.b"], tag="live", meta={"day": 3}) == 3
    monkeypatch.setattr(settling, "QUIET_S", 0.05)
    with ann.share(docs, watch=True, exclude=["*.a", "*.b"]) as shared:
        (tmp_path / "new").write_text("new")
        (tmp_path / "new").rename(docs / "new")
        wait_until(lambda: shared.version == 4, "the new version")
    edit(docs)
    assert run(docs, exclude=["*.a", "*.b"]) == 5
    assert ann.client.lookup("docs@live").meta == {"day": "3"}
    assert layouts.shaped("state", state, layouts.STATE).trees == [*state.glob("watched/*")]
    assert len([*state.glob("watched/*")]) == 1


def test_each_difference_stops_it_and_is_named(ann, docs, state, monkeypatch):
    def refused(reason, path=docs, **options):
        with pytest.raises(Conflict, match=reason):
            run(path, **{"exclude": "*.key", **options})

    (table := MountTable(state.with_name("mountinfo"), monkeypatch)).mount(docs)
    run(docs, exclude="*.key")
    edit(docs)
    table.unmount(docs)
    refused("the disk at .*docs is no longer mounted. To go on with it, mount")
    refused("did not have --follow-links, and had other disks", follow_links=True)
    table.mount(docs, "server:/b")
    refused("another disk is mounted at .*docs. To go on with it, mount")
    table.mount(docs)
    refused(r"had --exclude '\*.key'. To go on with it, start it as before", exclude=())
    refused("did not have --include report", include="report")
    refused("did not have --follow-links", follow_links=True)
    refused("had the path .*docs, not .*other", other := docs.rename(docs.with_name("other")))
    docs.write_text("a file")
    refused("found a directory at that path, not a file", exclude=())
    docs.unlink()
    docs.mkdir()
    refused("has no files")
    other.rename(docs)
    with monkeypatch.context() as patch:
        patch.setenv("P2P_HOST_NAME", "another")
        refused("not on another")
    with pytest.raises(Conflict):
        ann.share(docs, exclude="*.key")
    assert len([*state.glob("watched/*")]) == 1
    assert run(docs, exclude="*.key") == 2


@pytest.mark.parametrize("hiding", [{"exclude": "*.key"}, {"include": "report"}])
def test_the_last_share_of_the_path_decides(ann, docs, state, hiding):
    run(docs)
    (older,) = state.glob("watched/*")
    copy = shutil.copytree(docs, docs.with_name("copy"))
    (docs / "id.key").write_text("secret")
    assert run(docs, **hiding) == run(copy) == 1
    os.utime(older, (2**32, 2**32))  # the clock was set back since
    with pytest.raises(Conflict, match=r"also publish the files that were left out$"):
        run(docs)
    edit(docs)
    assert run(docs, **hiding) == 2


def test_the_command_warns_of_replace_only_if_that_publishes_more(ann, docs):
    def refusal(*options):
        return str(CliRunner().invoke(share, [str(docs), "--watch", *options]).exception)

    run(docs, exclude="*.key")
    edit(docs)
    assert refusal().endswith("would also publish the files that were left out")
    assert refusal("--exclude", "*.key", "--exclude", "*.log").endswith("(share --replace)")


@pytest.mark.parametrize("how", ["at the start", "later", "behind a symlink"])
def test_a_missing_disk_below_the_folder_stops_it(ann, docs, tmp_path, monkeypatch, how):
    table = MountTable(tmp_path / "mountinfo", monkeypatch)
    is_linked, skipped = how == "behind a symlink", docs / "skipped"
    options = {"exclude": "skipped", "follow_links": is_linked}
    (disk := (tmp_path if is_linked else docs) / "photos/disk").mkdir(parents=True)
    skipped.mkdir()
    if is_linked:
        (docs / "photos").symlink_to(disk.parent)
    monkeypatch.setattr(settling, "QUIET_S", 0.05)
    for point in [skipped] if how == "later" else [skipped, disk]:
        table.mount(point)
    with ann.share(docs, watch=True, **options) as shared:
        if how == "later":
            table.mount(disk)
            (disk / "photo").touch()
            wait_until(lambda: shared.version == 2, "the new version")
    edit(docs)
    table.unmount(disk)
    with pytest.raises(Conflict, match=f"{disk} is no longer mounted. To go on with it, mount"):
        run(docs, **options)
    table.mount(disk)
    table.unmount(skipped)
    assert run(docs, **options) == shared.version + 1


def test_the_output_of_the_last_share_stops_it_until_that_is_left_out(ann, docs):
    kept = os.dup(1)
    try:
        with (docs / "nohup.out").open("w") as output:
            os.dup2(output.fileno(), 1)
        assert run(docs) == 1
        edit(docs)
        assert run(docs) == 2
    finally:
        os.dup2(kept, 1)
        os.close(kept)
    with pytest.raises(Conflict, match=r"own output, nohup\.out.*\.p2pignore.*were left out"):
        run(docs)
    (docs / ".p2pignore").write_text("nohup.out")
    assert run(docs) == 3


@pytest.mark.parametrize("where", ["below", "at the top", "behind a symlink"])
def test_its_records_and_hashes_are_no_part_of_a_version(ann, docs, tmp_path, monkeypatch, where):
    home = {"below": docs / ".local/own", "at the top": docs}.get(where, tmp_path / "home")
    if is_linked := where == "behind a symlink":
        home.mkdir()
        (docs / "home").symlink_to(home)
    monkeypatch.setattr(record_places, "user_state", lambda: home)
    monkeypatch.setenv(hash_cache.ENVIRONMENT, str(home))
    (docs / "my/watched").mkdir(parents=True)
    (docs / "my/watched/own.hashes").write_text("the user's")
    assert run(docs, follow_links=is_linked) == 1
    hash_cache.from_environment().write(str(docs), {})
    assert [*home.glob("*.hashes")] and [*home.glob("watched/*/share.json")]
    with ann.share(docs, watch=True, follow_links=is_linked) as shared:
        assert shared.version == 1
        assert [one.path for one in ann.list_files("docs").files] == [
            "my/watched/own.hashes",
            "report",
        ]


def test_a_share_that_still_runs_stops_it(ann, docs):
    run(docs)
    with ann.share(docs, watch=True):
        assert run(docs) == 1  # this leaves a second record of the version, which has ended
        edit(docs)
        with pytest.raises(Conflict, match="still runs"):
            run(docs)
    assert run(docs) == 2


@pytest.mark.parametrize("is_removed", [False, True])
def test_anothers_version_stops_it_even_with_the_same_files(ann, docs, is_removed):
    run(docs)
    first = ann.client.lookup("docs")
    if is_removed:
        ann.client.remove("docs")
    ann.share(docs, replace=True, meta=None if is_removed else {"by": "bob"}).close()
    assert ann.client.lookup("docs").content == first.content
    edit(docs)
    with pytest.raises(Conflict, match="is not the version that the last watched share"):
        run(docs)
    replaced = run(docs, replace=True)
    edit(docs)
    assert run(docs) == replaced + 1


def test_a_version_just_before_its_first_write_stays_the_newest(ann, docs, monkeypatch):
    def late(*arguments):
        ann.client.publish("docs", replace=True, **placeholder("theirs"))
        return publish_after(*arguments)

    run(docs)
    edit(docs)
    publish_after = version_publisher.publish_after
    monkeypatch.setattr(version_publisher, "publish_after", late)
    with pytest.raises(Conflict, match="is version 2, expected 1"):
        run(docs)
    monkeypatch.setattr(version_publisher, "publish_after", publish_after)
    with pytest.raises(Conflict):
        run(docs)
    assert ann.client.lookup("docs").version == 2


@pytest.mark.parametrize("has_arrived", [False, True])
def test_it_goes_on_after_shares_that_ended_during_a_write(ann, docs, monkeypatch, has_arrived):
    def cut_off(*arguments):
        if has_arrived:
            publish_after(*arguments)
        raise OutcomeUnknown("lost")

    publish_after = version_publisher.publish_after
    for morning in range(2):
        with monkeypatch.context() as patch:
            patch.setattr(version_publisher, "publish_after", cut_off)
            for _ in range(2):
                edit(docs)
                with pytest.raises(OutcomeUnknown):
                    run(docs)
        edit(docs)
        assert run(docs) == (morning + 1) * (3 if has_arrived else 1)


def test_it_goes_on_after_a_running_share_could_not_record_the_reply(ann, docs, monkeypatch):
    monkeypatch.setattr(settling, "QUIET_S", 0.05)
    with ann.share(docs, watch=True) as shared, monkeypatch.context() as patch:
        patch.setattr(records.Recorder, "published", lambda *_: None)
        edit(docs)
        wait_until(lambda: shared.version == 2, "the new version")
    edit(docs)
    assert run(docs) == 3


@pytest.mark.parametrize("damage", ["no state", "[]", '{"terms": {}}', "\udcff"])
def test_without_a_record_it_works_and_needs_replace(ann, docs, state, damage):
    if damage == "no state":
        state.write_text("a file is in the way")
    assert run(docs) == 1
    for record in state.glob("watched/*/share.json"):
        record.write_bytes(os.fsencode(damage))
    edit(docs)
    with pytest.raises(Conflict):
        run(docs)
    assert run(docs, replace=True) == 2


def test_old_and_surplus_records_go_unless_their_share_runs(ann, docs, state, monkeypatch):
    ann.share(docs, "running", watch=True)
    running = {*state.glob("watched/*")}
    ann.share(docs, "ended", watch=True).close()
    for record in (old := {*state.glob("watched/*")}):
        os.utime(record, (1, 1))
    monkeypatch.setattr(records, "OF_A_NAME_MAX", 2)
    for number in range(4):
        run(docs, exclude=f"*.{number}")
    left = {*state.glob("watched/*")}
    assert left & old == running and len(left - old) == 2
