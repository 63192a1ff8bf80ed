"""A dropped version stays while the store has a reason for it, such as a path that a job reads."""

import errno
import shutil
from contextlib import closing

import pytest

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.store import lending
from peer.fleet.store.disk import Disk
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.refusal import NoRoom
from peer.fleet.store.store import ContentStore


def fail(*_, **__):
    raise OSError(errno.EROFS, "Read-only file system")


class ReadOnly(Disk):
    set_time = replace = fail


def add(store, label, files=1, name="m"):
    (top := store.directory.parent / label).mkdir()
    for number in range(files):
        (top / str(number)).write_text(f"{label} {number}")
    manifest = scan(top).manifest
    store.room_for(content := content_id(manifest.encode()), manifest)
    shutil.copytree(top, store.incoming(content))
    store.adopt(content, name)
    VersionPaths(store).use(content)
    return content


@pytest.fixture
def store(tmp_path):
    store = ContentStore(tmp_path / "store", disk=Disk())
    with closing(store.loans):
        store.loans.receive(())
        yield store


def test_a_dropped_version_goes_only_without_any_reason(store):
    free, pinned, placed, used, lent = (add(store, one, name="") for one in "abcde")
    last = add(store, "f")
    store.pin(pinned)
    store.place([placed])
    VersionPaths(store).use(lent, lends=True)
    with store.hold(used):
        reasons = store.reasons([free, pinned, placed, used, lent, last])
        assert store.free_dropped(reasons) == [free]
    assert [*reasons.values()] == [[], ["pinned"], ["placed"], ["in_use"], ["lent"], ["retained"]]


@pytest.mark.parametrize("trouble", ["none", "no agent", "no pipe", "full pipe", "full disk"])
def test_a_job_that_cannot_write_keeps_its_path_for_a_day(store, monkeypatch, trouble):
    content, job = add(store, "a", name=""), ContentStore(store.directory, disk=ReadOnly())
    if trouble == "no agent":
        store.loans.close()
    if trouble == "no pipe":
        (store.directory / lending.PIPE).unlink()
    for _ in range(3000 * (trouble == "full pipe")):
        job.loans.lend(bytes(32))
    path = VersionPaths(job).use(content, lends=True)
    with monkeypatch.context() as patched:
        if trouble == "full disk":
            patched.setattr(store.disk, "replace", fail)
        store.loans.receive([content])
    assert (store.free_dropped([content]), path.exists()) == ([], True)
    monkeypatch.setattr(lending, "LENT_S", -60)
    assert (store.free_dropped([content]), path.exists()) == ([content], False)


@pytest.mark.parametrize(("files", "limit", "lacks"), [(200, None, "inodes"), (30, 50, "--limit")])
def test_nothing_is_evicted_for_a_version_that_cannot_fit(store, monkeypatch, files, limit, lacks):
    content, store.limit_bytes = add(store, "a", 5), limit
    monkeypatch.setattr(store.disk, "free_inodes", lambda _: 100)
    with pytest.raises(NoRoom, match=lacks):
        add(store, "b", files)
    assert store.find(content)
