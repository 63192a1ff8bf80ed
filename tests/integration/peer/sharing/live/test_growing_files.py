"""If a test here fails, a log does not arrive, makes too many versions, or is a mixture."""

import random
from itertools import count, pairwise

import pytest
from live_shares import append, overwrite

import peer
from peer.sharing.live import pending_changes

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
PIECE = 512 * 1024
DATA = random.Random(1).randbytes(3 * PIECE + 100)


def gaps(live):
    return [later[0] - earlier[0] for earlier, later in pairwise(live.versions)]


def is_prefix(live, path):
    return live.has(path, (live.top / path).read_bytes()[: live.sizes[path]])


@pytest.mark.parametrize("interval_s", [1, 5])
def test_all_logs_share_one_version_in_half_a_minute(live, docs, caplog, interval_s):
    (docs / "large").write_bytes(DATA)
    live.start(logs=["note", "large", "open"])
    ends = [live.every(interval_s, lambda: append(docs / "note"))]
    live.run(7)
    ends.append(live.every(interval_s, lambda: append(docs / "large")))
    with (docs / "open").open("ab", buffering=0) as file:
        ends.append(live.every(interval_s, lambda: file.write(b"a line\n")))
        live.run(70)
        before, known = live.sizes, len(live.versions)
        live.run(90)
        assert len(live.versions) == known + 3 and gaps(live)[-3:] == [30] * 3
        for path in ("note", "large", "open"):
            assert live.sizes[path] == pytest.approx(before[path] + 7 * 90 / interval_s, abs=14)
            assert is_prefix(live, path) and len(live.sent(path)) == live.sizes[path]
        for end in ends:
            end()
        live.run(31)
        assert all(live.has(path, (docs / path).read_bytes()) for path in live.sizes)
    assert not caplog.messages


def test_a_colleague_fetches_the_published_part_of_a_log(live, docs, tmp_path):
    (docs / "job.log").write_bytes(DATA)
    live.every(1, lambda: append(docs / "job.log"))
    live.start().run(40)
    assert (
        len(DATA) < live.sizes["job.log"] < (docs / "job.log").stat().st_size
        and live.served.complete
    )
    copy = peer.fetch("docs", tmp_path / "copy").path
    assert (copy / "job.log").read_bytes() == (docs / "job.log").read_bytes()[
        : live.sizes["job.log"]
    ]


def test_a_log_delays_neither_a_save_nor_a_first_added_line(live, docs):
    live.every(1, lambda: append(docs / "job.log"))
    live.start().run(33)
    append(docs / "note")
    assert live.run(3).has("note", b"onea line\n")
    (docs / "note").write_text("another and longer text")
    assert live.run(3).has("note", b"another and longer text")


def test_a_diary_is_published_at_each_save_beside_a_log(live, docs):
    live.every(1, lambda: append(docs / "job.log"))
    live.start().run(33)
    for _ in range(4):
        append(docs / "note")
        assert live.run(4).has("note", (docs / "note").read_bytes())
        live.run(33)


def test_the_end_of_a_share_names_what_is_not_published(live, docs, caplog):
    live.start()
    append(docs / "note")
    live.run(3)
    append(docs / "note")
    live.run(1)
    (docs / "new").write_text("saved just now")
    live.watcher._scope.cancel.set()
    live.watcher._watch()
    assert caplog.messages == [
        "the last changes of 'new', 'note' are not published; the next start of the share does that"
    ]


@pytest.mark.parametrize("at", [0, PIECE + 1, len(DATA) - 1])
@pytest.mark.parametrize("published", [DATA, b"", None], ids=["whole", "empty", "new"])
def test_a_database_that_grows_is_not_published(live, docs, at, published):
    def commit():
        overwrite(docs / "db", bytes([next(numbers)]), at)
        append(docs / "db")

    numbers = count()
    if published is not None:
        (docs / "db").write_bytes(published)
    live.start()
    (docs / "db").write_bytes(DATA)
    live.every(1.5, commit)
    assert len(live.run(150, step_s=1.5).versions) == 1


def test_a_log_whose_new_part_changes_during_the_reading_is_not_published(live, docs):
    def edit(offset):
        if offset == 2 * PIECE:
            overwrite(docs / "note", bytes([next(numbers)]), PIECE + 5)

    numbers = count()
    live.start(logs="note").on_read = edit
    append(docs / "note", DATA)
    live.every(1, lambda: append(docs / "note"))
    assert len(live.run(60).versions) == 1 and live.read_bytes


@pytest.mark.parametrize("how", ["rotated", "truncated"])
def test_a_log_goes_on_after_it_was(live, docs, how):
    (docs / "job.log").write_bytes(b"old\n" * 20)
    live.every(1, lambda: append(docs / "job.log"))
    live.start().run(35)
    (docs / "job.log").rename(docs / "log.1") if how == "rotated" else (
        docs / "job.log"
    ).write_text("")
    assert is_prefix(live.run(35), "job.log") and live.sizes["job.log"]


def test_a_slow_save_does_not_replace_the_last_one_by_its_beginning(live, docs):
    live.start()
    (docs / "note").write_text("")
    live.every(1, lambda: append(docs / "note"))
    assert len(live.run(600).versions) == 1


def test_a_single_log_is_shared_from_the_start(live, docs):
    live.every(1, lambda: append(docs / "note"))
    first = live.start(docs / "note", logs="*").sizes[""]
    assert live.run(31).sizes[""] > first > 3
    assert (docs / "note").read_bytes().startswith(live.sent(""))


@pytest.mark.parametrize("interval_s", [1, 3])
def test_a_large_log_is_read_at_a_bounded_rate(live, docs, monkeypatch, interval_s):
    monkeypatch.setattr(pending_changes, "GROWING_BYTES_S", len(DATA) / 100)
    (docs / "job.log").write_bytes(DATA)
    live.start().every(interval_s, lambda: append(docs / "job.log"))
    live.run(40).read_bytes = 0
    live.run(310)
    assert [round(gap, -1) for gap in gaps(live)[-3:]] == [100] * 3
    assert live.read_bytes < 3.1 * len(DATA)
