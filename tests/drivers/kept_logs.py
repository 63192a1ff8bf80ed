"""A pytest plugin: a failed test shows the logs of its processes, and they stay on disk.

Logs are the files ``*.log``, ``*.out`` and ``*.err`` below the test's ``tmp_path``, and those of
temporary clusters, which are saved before the cluster removes its directory.
"""

import os
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from tracker_raft.cluster.temporary import TemporaryDirectory
from tracker_raft.testing.directories import RunDirectory

SUFFIXES = (".log", ".out", ".err")
LINES_SHOWN = 60
BYTES_READ = 64 * 1024
LOGS_SHOWN = 20

_saved = pytest.StashKey[Path]()


def logs_below(directory):
    for place, _, names in os.walk(directory):
        for path in (Path(place, name) for name in sorted(names) if name.endswith(SUFFIXES)):
            if os.path.isfile(path):  # noqa: PTH113 a path that is too long is no error
                yield path


def tail(path):
    with suppress(OSError), path.open("rb") as log:
        log.seek(max(0, path.stat().st_size - BYTES_READ))
        return "\n".join(log.read().decode(errors="replace").splitlines()[-LINES_SHOWN:])
    return ""


@pytest.fixture(autouse=True)
def _logs_of_temporary_clusters(request, tmp_path_factory):
    def saving(remove):
        def save_and_remove(directory):
            for log in logs_below(directory.path):
                with suppress(OSError):
                    if _saved not in request.node.stash:
                        place = tempfile.mkdtemp(prefix="logs", dir=tmp_path_factory.getbasetemp())
                        request.node.stash[_saved] = Path(place)
                    copy = request.node.stash[_saved] / log.relative_to(directory.path.parent)
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(log, copy)
            remove(directory)

        return save_and_remove

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(TemporaryDirectory, "cleanup", saving(TemporaryDirectory.cleanup))
        patch.setattr(RunDirectory, "remove", saving(RunDirectory.remove))
        yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        places = (item.stash.get(_saved, None), (item.funcargs or {}).get("tmp_path"))
        logs = [log for place in places if place for log in logs_below(place)]
        shown = [(f"end of {log}", text) for log in logs if (text := tail(log))]
        report.sections += shown[:LOGS_SHOWN]
    return report
