"""The file monitor on a virtual clock."""

from types import SimpleNamespace

from virtual_runner import VirtualRunner

from peer.tasks import Scope
from peer.transfer.announce import file_monitor
from tracker_raft.errors import Damaged


def test_a_turn_is_bounded_and_each_file_has_its_turn(monkeypatch):
    monkeypatch.setattr(file_monitor, "FILES_MAX", 4)
    checked, runner = [], VirtualRunner()

    def content(key):
        def check(file):
            checked.append((key, file))
            if (key, file) == (b"b", 0):
                raise Damaged("it changed")

        return SimpleNamespace(id=key, manifest=SimpleNamespace(files=range(5)), check=check)

    contents = {key: content(key) for key in (b"a", b"b", b"c")}
    with Scope(runner) as scope:
        file_monitor.FileMonitor(contents, lambda key, _: contents.pop(key), scope, 1.0)
        runner.advance(1)
        assert len(checked) == 4
        runner.advance(4)
    whole = {key: [(key, file) for file in range(5)] for key in (b"a", b"c")}
    assert checked == [*whole[b"a"], (b"b", 0), *whole[b"c"], *whole[b"a"][:4]]
    assert [*contents] == [b"a", b"c"]
