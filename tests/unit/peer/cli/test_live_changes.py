"""The command ``follow`` says which files each live version has changed."""

from pathlib import Path

from peer.cli.live_changes import LiveChanges
from peer.content.manifest import FileEntry, Kind, Manifest
from peer.progress import Fetched
from tracker_raft import FileRecord
from tracker_raft.protocol.meta import LIVE_KEY


def version(number, text, *, is_live=True, **left_out):
    pairs = (one.split("=") for one in text.split())
    files = tuple(FileEntry(path, 1, False, value.encode() * 32) for path, value in pairs)
    manifest, meta = Manifest(Kind.TREE, 1 << 19, files), {LIVE_KEY: "true"} if is_live else {}
    record = FileRecord("lab", number, manifest.id, 1, 1, 1 << 19, meta=meta)
    return Fetched(Path("copy"), manifest.id, 1, 0.1, 1, record=record, **left_out), manifest


def test_each_line_names_what_is_new_since_the_last_one():
    second = "a=2 b=1 d=1"
    days = [
        version(1, "a=1 b=1 c=1"),
        version(2, second, missing=("d",), deleted=("c",), edited=("b",)),
        version(2, second, edited=("b",)),
        version(3, second, edited=("b",)),
        version(4, "a=3", is_live=False),
    ]
    line = LiveChanges().line
    assert [line(*one) for one in days] == [
        "",
        "copy: changed 'a'; deleted 'c'; waiting for 'd'; keeping your edit of 'b' (lab@v2)",
        "copy: changed 'd' (lab@v2)",
        "copy: no file has changed (lab@v3)",
        "",
    ]
