"""What a directory publishes: patterns, ``.p2pignore``, warnings, and later changes."""

import os
import shutil

import pytest

from peer.files.source.changes import change_since
from peer.files.source.offered import list_path
from peer.files.source.scan import hashed, scan
from peer.files.source.selection import Selection
from tracker_raft.errors import BadRequest, P2PError

TREE = ("a.bin", "x1", "data/a.bin", "data/raw/r.bin", "src/data/a.bin", "src/deep/er/a.log")


def make(top, paths=TREE):
    for path in paths:
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text("1")
    return top


def listed(top, follow_links=False, **patterns):
    return list_path(top, follow_links, Selection(**patterns))


def make_environment(top, name=".venv"):
    make(top, ["m.bin", f"{name}/pyvenv.cfg", f"{name}/bin/activate"])
    (top / name / "bin/python").symlink_to(top.parent / "absent")
    return top


@pytest.mark.parametrize(
    ("patterns", "expected"),
    [
        ({"include": "*.bin", "exclude": "data"}, {"a.bin"}),
        ({"include": ["*.bin"], "exclude": ["/data"]}, {"a.bin", "src/data/a.bin"}),
        ({"include": ["data/raw"]}, {"data/raw/r.bin"}),
        ({"include": ["./src/**/*.log", "/x?"]}, {"src/deep/er/a.log", "x1"}),
        ({"include": ["*/*/a.bin"]}, {"src/data/a.bin"}),
        ({"include": ["**/er/*"]}, {"src/deep/er/a.log"}),
    ],
)
def test_patterns_select_as_for_get(tmp_path, patterns, expected):
    found = listed(make(tmp_path), **patterns)
    assert (set(found.files), found.directories) == (expected, [])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_an_ignore_file_of_any_editor_works(tmp_path, encoding, end):
    make(tmp_path, ["a.bin", "é.txt", "logs/a"])
    (tmp_path / ".p2pignore").write_bytes(f"logs/{end}{end}é.txt{end}".encode(encoding))
    assert set(listed(tmp_path).files) == {".p2pignore", "a.bin"}
    assert len(scan(tmp_path).manifest.files) == 4  # a fetched copy is verified whole


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"\xe9.txt", "save it as UTF-8"),
        ("a".encode("utf-16-le"), "save it as UTF-8"),
        (b"a\nlogs\\\n", "line 2"),
        (b"[[:digit:]]", "line 1"),
        (b"*.bin", "is left by .p2pignore"),
    ],
)
def test_an_unusable_ignore_file_is_refused(tmp_path, data, message):
    (make(tmp_path, ["a.bin"]) / ".p2pignore").write_bytes(data)
    with pytest.raises(BadRequest, match=message):
        listed(tmp_path)


def test_a_selection_that_leaves_nothing_says_so(tmp_path):
    assert not listed(tmp_path).files
    make(tmp_path, ["d/a.bin"])
    for patterns in ({"include": "*.txt"}, {"exclude": "*.bin"}):
        with pytest.raises(BadRequest, match=r"no file of .* is left by --"):
            listed(tmp_path, **patterns)
    with pytest.raises(BadRequest, match="is a single file"):
        listed(tmp_path / "d/a.bin", exclude="x")


@pytest.mark.parametrize("follow_links", [False, True])
@pytest.mark.parametrize(("name", "pattern"), [(".venv", ".venv"), ("env", "/env")])
def test_an_error_about_an_environment_names_the_cure(
    tmp_path, caplog, follow_links, name, pattern
):
    make_environment(tmp_path, name)
    with pytest.raises(
        P2PError, match=f"virtual environment. Leave it out with --exclude {pattern},"
    ):
        listed(tmp_path, follow_links)
    assert set(listed(tmp_path, follow_links, exclude=pattern).files) == {"m.bin"}
    assert set(listed(tmp_path, follow_links, include="*.bin").files) == {"m.bin"}
    assert not caplog.messages


def test_a_published_environment_gets_a_warning(tmp_path, caplog):
    make(tmp_path, ["sub/env/pyvenv.cfg", ".github/x"])
    listed(tmp_path)
    (warning,) = caplog.messages
    assert "--exclude sub/env," in warning


@pytest.mark.parametrize(
    ("pattern", "meant"),
    [
        ("p/secret.csv", "/secret.csv"),
        ("./p/secret.csv", "/secret.csv"),
        ("{}/p/secret.csv", "/secret.csv"),
        ("~/p/secret.csv", "/secret.csv"),
        ("p/sub/", "/sub"),
        ("p/*.csv", "'/*.csv'"),
    ],
)
def test_an_exclusion_from_the_working_directory_is_refused(tmp_path, monkeypatch, pattern, meant):
    make(tmp_path, ["p/a", "p/secret.csv", "p/sub/b"])
    monkeypatch.chdir(tmp_path)
    for variable in "HOME", "USERPROFILE":
        monkeypatch.setenv(variable, str(tmp_path))
    with pytest.raises(BadRequest) as refusal:
        listed("p", exclude=pattern.format(tmp_path))
    assert f"Write {meant};" in str(refusal.value)
    assert len(listed("p", exclude=meant.strip("'")).files) == 2


@pytest.mark.parametrize("pattern", ["p/pay [2026].csv", "pay [2026].csv"])
def test_an_exclusion_whose_brackets_miss_their_file_is_refused(tmp_path, monkeypatch, pattern):
    make(tmp_path, ["p/a", "p/pay [2026].csv"])
    monkeypatch.chdir(tmp_path)
    with pytest.raises(BadRequest, match=r"Write '/pay \[\[\]2026\].csv'"):
        listed("p", exclude=pattern)
    assert [*listed("p", exclude=["/pay [[]2026].csv", "*.py[co]"]).files] == ["a"]


def test_an_exclusion_that_may_be_right_is_accepted(tmp_path, monkeypatch):
    make(tmp_path, ["p/a", "p/tests/b", "p/p/tests/c"])
    monkeypatch.chdir(tmp_path)
    assert {*listed("p", exclude=["p/tests", "p/absent"]).files} == {"a", "tests/b"}


def test_an_inclusion_from_the_working_directory_gets_a_warning(tmp_path, monkeypatch):
    make(tmp_path, ["p/a", "p/b"])
    monkeypatch.chdir(tmp_path)
    (warning,) = listed("p", include=["a", "p/b"]).warnings
    assert warning.endswith("Write /b")


@pytest.mark.parametrize(
    ("act", "expected"),
    [
        (lambda top: make(top, ["new/b", "new/c"]), "gained new/b and 1 more"),
        (lambda top: (top / "a").unlink(), "lost a"),
        (lambda top: (top / "a").write_text("12"), "changed a"),
        (lambda top: ((top / "a").write_text("2"), os.utime(top / "a", (1, 1))), "changed a"),
        (lambda top: (top / "a").chmod(0o755), "changed a"),
        (lambda top: ((top / "l").unlink(), (top / "l").symlink_to("b")), "changed l"),
        (lambda top: ((top / "l").unlink(), make(top, ["l"])), "changed l"),
        (shutil.rmtree, "changed: cannot read"),
    ],
)
def test_a_change_of_a_selected_file_is_found(tmp_path, act, expected):
    top = make(tmp_path / "top", ["a"])
    (top / "l").symlink_to("a")
    before = listed(top)
    manifest = hashed(before, False, None).manifest
    act(top)
    assert change_since(before, manifest).startswith(f"{top} has {expected}")


def test_excluded_and_touched_files_are_no_change(tmp_path):
    make(tmp_path, ["a", "old.log", "tmp/x"])
    (tmp_path / "logs").mkdir()
    (tmp_path / ".p2pignore").write_text("tmp/")
    before = listed(tmp_path, exclude="*.log")
    manifest = hashed(before, False, None).manifest
    make(tmp_path, ["logs/new.log", "tmp/y"])
    (tmp_path / "old.log").unlink()
    os.utime(tmp_path / "a", (1, 1))
    assert change_since(before, manifest) == ""
    assert hashed(listed(tmp_path, exclude="*.log"), False, None).manifest == manifest
