"""Random ``.p2pignore`` files select what Git selects, or are refused."""

import itertools
import os
import random
import shutil
import subprocess

import pytest

from peer.files.source.ignore_file import IgnoreFile
from peer.files.source.listing import walk
from peer.files.source.selection import Selection
from tracker_raft.errors import BadRequest

FILES = ("c", "ba", "é", "-", "]", "[", "\\", "!", "a ", "a\r", "a\n", "a\t")
TREE = [
    f"{folder}{name}"
    for folder, count in (("", len(FILES)), ("a/", 4), ("ab/", 2), ("a/b/", 2), ("b/a/b/", 2))
    for name in FILES[:count]
]
PARTS = (
    *("a", "b", "c", "/", "*", "?") * 5,
    *("**", "**/", "/**", "***", "é", "-", "[", "]", "!", "#", " ", "\\", "\r", "\t"),
    *("[!b]", "[^a]", "[a-c]", "[+-9]", "[]a]", "[\\]]", "[a\\-c]", "[a-]", "[/a]", "[!/]", "[\r]"),
)
KNOWN = ("a[!s]*", "/a[!s]*", "a[\r]", "a\r\r", "?", "??", "a/***/c", "a[+-9]c", "a//c", "[", "a\t")


def random_patterns(rng):
    return "\n".join(
        rng.choice(("", "", "!")) + "".join(rng.choices(PARTS, k=rng.randint(1, 4)))
        for _ in range(rng.randint(1, 3))
    )


def compare_with_git(top, texts):
    """Each text gets a tree of its own. Returns those that were refused."""
    env = {"PATH": os.environ["PATH"], "HOME": str(top), "GIT_CONFIG_NOSYSTEM": "1"}
    subprocess.run(["git", "init", "-q"], cwd=top, env=env, check=True, capture_output=True)
    trees = {str(number): text for number, text in enumerate(texts)}
    sample = top / "sample"
    for path in TREE:
        (sample / path).parent.mkdir(parents=True, exist_ok=True)
        (sample / path).touch()
    for name, text in trees.items():
        (top / name).mkdir()
        (top / name / ".gitignore").write_bytes(f"{text}\n".encode())
    asked = "\0".join(map("/".join, itertools.product(trees, TREE))).encode()
    command = ["git", "-c", "core.ignoreCase=false", "check-ignore", "-z", "--stdin"]
    git = subprocess.run(command, input=asked, cwd=top, env=env, check=True, capture_output=True)
    ignored, refused = set(git.stdout.decode().split("\0")), []
    for name, text in trees.items():
        shutil.copyfile(top / name / ".gitignore", sample / ".p2pignore")
        try:
            ours = set(walk(sample, False, Selection()).files) - {".p2pignore"}
        except BadRequest as error:
            if "cannot use the pattern" not in str(error):
                raise
            refused.append(text)
        else:
            assert ours == {path for path in TREE if f"{name}/{path}" not in ignored}, repr(text)
    return refused


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_patterns_select_what_git_selects(tmp_path):
    rng = random.Random(1)
    refused = compare_with_git(tmp_path, [*KNOWN, *(random_patterns(rng) for _ in range(200))])
    assert not set(refused) & set(KNOWN)
    assert len(refused) < 20


@pytest.mark.parametrize("pattern", ["[é]", "[z-a]", "a[/]b", "a\\/b", "logs**/a", "!/logs**"])
def test_a_pattern_without_a_clear_meaning_is_refused(tmp_path, pattern):
    (tmp_path / "patterns").write_bytes(f"a\n{pattern}\n".encode())
    with pytest.raises(BadRequest, match="line 2: cannot use the pattern"):
        IgnoreFile(str(tmp_path / "patterns"), "")
