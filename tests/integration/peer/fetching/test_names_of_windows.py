"""Under the rules of Windows, no call of the system gets a path that would lead elsewhere."""

import os
import shlex
import sys

import pytest
from edited_trees import described
from live_folders import NAME, count_as_large, lab_in

from peer.fetching.followed import lacks_entries
from peer.files import names
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import paths
from tracker_raft.support.system.native.windows import name_rules

WORK = {"notes": "one", "figures/a": "a"}
ODD = {
    "..\\file": "up",
    "figures/10:15": "time",
    "new/..\\up/deep/file": "below",
    "new/dot./file": "dot",
    "aux.c": "device",
    "NOTES~1": "alias",
    "link": "->..\\file",
    "li\\nk": "->notes",
}
REFUSED = [*sorted({*ODD} - {"new/..\\up/deep/file", "new/dot./file"} | {"new/..\\up", "new/dot."})]
CALLS = ["stat", "lstat", "access", "open", "readlink", "scandir", "listdir"]
CALLS += ["mkdir", "rename", "link", "symlink", "unlink"]


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A lab with the rules of Windows. Only the owner's folders may have other names."""
    touched, confined = [], paths.confined

    def noting(call):
        def noted(*arguments, **named):
            places = (os.fspath(x) for x in arguments if isinstance(x, str | os.PathLike))
            inside = (place.partition("/box/")[2].removesuffix("/..") for place in places)
            touched.extend((call.__name__, x) for x in inside if name_rules.leads_elsewhere(x))
            return call(*arguments, **named)

        return noted

    def as_on_windows(path):
        return "nowhere/absent" if name_rules.leads_elsewhere(path) else path

    for name in "refusal_of_name", "length":
        monkeypatch.setattr(paths, name, getattr(name_rules, name))
    monkeypatch.setattr(paths, "HAS_NAME_RULES", True)
    monkeypatch.setattr(paths, "limits_at", lambda _: name_rules.limits(has_long_paths=False))
    with lab_in(tmp_path) as made:
        for module in [*sys.modules.values()]:
            if getattr(module, "__dict__", {}).get("confined") is confined:
                monkeypatch.setattr(module, "confined", as_on_windows)
        with monkeypatch.context() as patch:
            for name in CALLS:
                patch.setattr(os, name, noting(getattr(os, name)))
            yield made
    assert touched == []


def advised(error):
    return shlex.split(str(error.value).partition("'receive' with: ")[2])[1::2]


@pytest.mark.parametrize("is_first", [False, True], ids=["update", "first copy"])
def test_a_version_is_refused_and_the_advice_gets_the_rest(lab, monkeypatch, is_first):
    monkeypatch.setattr(names, "is_one_name", lambda *_: True)
    if not is_first:
        lab.publish(WORK, is_live=False)
        lab.update()
    lab.publish(WORK | ODD | {"notes": "two", "Notes": "twin", "new/ok": "ok"}, is_live=False)
    with pytest.raises(LocalError, match=r"file' has a name that has a backslash.*noth") as error:
        lab.update()
    assert described(lab.copy.parent) == ({} if is_first else {f"copy/{x}": WORK[x] for x in WORK})
    lab.update(exclude=advised(error))
    assert described(lab.copy).items() >= {"Notes": "twin", "new/ok": "ok"}.items()
    assert described(lab.copy).keys().isdisjoint(ODD)


@pytest.mark.parametrize("is_watched", [False, True], ids=["surveyed", "watched"])
@pytest.mark.parametrize("is_first", [False, True], ids=["update", "first copy"])
def test_a_live_copy_names_what_it_skips(lab, monkeypatch, is_first, is_watched):
    if is_watched:
        count_as_large(monkeypatch)
        lab.watch()
    if not is_first:
        lab.publish(WORK)
        lab.follow()
    for text in "two", "three":
        lab.publish((good := WORK | {"notes": text, "new/ok": "ok"}) | ODD)
        for _ in range(2):
            assert [path for path, _ in lab.follow().refused] == REFUSED
            assert described(lab.copy) == good
    assert lacks_entries(lab.bob.list_files(NAME), lab.copy)
    lab.publish(WORK)
    assert (lab.follow().missing, described(lab.copy)) == ((), WORK)


def test_a_file_is_read_whatever_the_others_are_called(lab):
    lab.publish(WORK | ODD, is_live=False)
    with lab.bob.open(NAME, "notes") as file:
        assert file.read() == b"one"
    with pytest.raises(LocalError, match=r"'aux\.c' has a name that Windows reserves for a device"):
        lab.bob.open(NAME, "aux.c")


@pytest.mark.parametrize("name", ["..\\up", "team/C:x", "nul"])
def test_a_name_that_is_no_file_name_needs_a_destination(lab, name):
    content = lab.publish(WORK, is_live=False, name=name).content
    for asked in name, content.hex():
        with pytest.raises(LocalError, match=r"nothing was fetched\. Name the destination itself"):
            lab.bob.fetch(asked, f"{lab.copy}/")
    assert not lab.copy.parent.exists()
    lab.update(name=name)
    assert described(lab.copy) == WORK


def test_a_path_that_is_too_long_is_refused_with_both_cures(lab):
    room = 259 - len(f"{lab.copy.parent}/.copy.01234567.part/")
    fitting = {"é" * 9 + "f" * (room - 9): "file", "d" * (room - 12) + "/a": "a"}
    lab.publish(fitting | {"g" * (room + 1): "file", "e" * (room - 11) + "/a": "a"}, is_live=False)
    with pytest.raises(LocalError, match=r"shorter path, or .* LongPathsEnabled 1") as error:
        lab.update()
    lab.update(exclude=advised(error))
    assert described(lab.copy) == fitting
    with pytest.raises(LocalError, match=r"more than 246 characters.* LongPathsEnabled 1"):
        lab.update(lab.copy.with_name("c" * room))
