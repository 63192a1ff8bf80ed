"""A subscriber waits for the volume of its destination, and writes nothing below its mount."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from odd_volumes import mounted
from services import logged
from waiting import LIMIT_S, bytes_at, wait_until

import peer
from peer.fleet.following import loaded_copy
from peer.following.replaced import ReplacedInPlace

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]


@pytest.mark.parametrize("options", [{}, {"load": str}], ids=["in place", "with load"])
@pytest.mark.parametrize("kind", ["share", "plain"])
def test_the_next_version_waits_for_the_next_mount(
    publisher, tmp_path, monkeypatch, caplog, options, kind
):
    monkeypatch.setattr(loaded_copy, "RETRY_S", 0.01)
    with ThreadPoolExecutor() as pool, ExitStack() as mounts:
        volume = mounts.enter_context(mounted(kind, tmp_path))
        publisher.share("one")
        with peer.follow("m", volume / "d", **options) as versions:
            next(versions)
            mounts.close()
            second = pool.submit(next, versions)
            publisher.share("two")
            logged(caplog, f"{volume} is no longer mounted")
            assert [*volume.iterdir()] == []
            mounts.enter_context(mounted(kind, tmp_path))
            assert second.result(LIMIT_S).version == 2
            wait_until(lambda: bytes_at(tmp_path / "disk/d/weights") == b"two", "the copy")
        assert [one.name for one in (volume / "d").iterdir()] == ["weights"]


def test_an_unmount_during_a_fetch_leaves_the_mount_point_empty(
    publisher, tmp_path, monkeypatch, caplog
):
    def fetch(destination, request, followed, real=ReplacedInPlace._fetch):
        if request.known.version == 2:
            mounts.close()
        return real(destination, request, followed)

    monkeypatch.setattr(ReplacedInPlace, "_fetch", fetch)
    with ThreadPoolExecutor() as pool, ExitStack() as mounts, ExitStack() as again:
        volume = mounts.enter_context(mounted("share", tmp_path))
        publisher.share("one")
        with peer.follow("m", volume / "d") as versions:
            next(versions)
            second = pool.submit(next, versions)
            publisher.share("two")
            logged(caplog, f"{volume} is no longer mounted")
            assert [*volume.iterdir()] == []
            again.enter_context(mounted("share", tmp_path))
            assert second.result(LIMIT_S).version == 2
        assert bytes_at(tmp_path / "disk/d/weights") == b"two"
