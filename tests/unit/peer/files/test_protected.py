"""If a test here fails, a folder publishes a secret, or leaves out what somebody needs."""

import re
import shlex

import pytest

from peer.files.source.changes import change_since
from peer.files.source.offered import list_path
from peer.files.source.scan import hashed
from peer.files.source.selection import Selection
from tracker_raft import BadRequest, new_secret

CREDENTIALS = [
    ".env",
    ".env~",
    ".env.local",
    "app/.env",
    ".netrc",
    ".ssh/id",
    ".gnupg/a/b",
    ".aws/config",
    *("home/_netrc", "id_rsa", "deploy/id_ecdsa", "id_ed25519~", "id_ecdsa_sk", "id_ed25519_sk"),
]
ORDINARY = [
    *(".env.example", ".env.local.SAMPLE", ".envrc", "prod.env", ".env/bin/activate"),
    *(".gitignore", ".github/ci.yml", "tls/key.pem", "diary/journal", "k8s/cluster.json"),
    *("id_rsa.pub", "id_ed25519_sk.pub", "id_ed25519-cert.pub", "id_map", "id_ecdsa/notes"),
]


def make(top, paths):
    for path in paths:
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text("1")
    return top


def listed(top, follow_links=False, **patterns):
    return list_path(top, follow_links, Selection(**patterns))


def patterns_in(options):
    words = shlex.split(options)
    return {words[0].removeprefix("--"): words[1::2]}


def test_ordinary_files_are_published_without_a_word(tmp_path, caplog):
    assert {*listed(make(tmp_path, ORDINARY)).files} == {*ORDINARY} and not caplog.messages


def test_version_control_is_left_out_and_named_once(tmp_path, caplog):
    found = listed(make(tmp_path, ["a", ".git/config", "lib/.git", "lib/.hg/x", ".svn/x"]))
    assert [*found.files] == ["a"] and {*found.protected} == {".git", "lib/.git", "lib/.hg", ".svn"}
    (notice,) = caplog.messages
    assert ".git/config" in listed(tmp_path, **patterns_in(notice.partition("as in ")[2])).files


@pytest.mark.parametrize(
    "paths",
    [*([one] for one in CREDENTIALS), ["a [1]/.env"], [f"{n}/.env" for n in range(30)]],
    ids=lambda paths: paths[-1],
)
def test_credentials_are_refused_and_both_cures_work(tmp_path, paths):
    make(tmp_path, ["a", *paths])
    with pytest.raises(BadRequest, match="nothing was published") as refusal:
        listed(tmp_path)
    without, with_them = re.search(r"add (.*)\. To give .* add (.*)", str(refusal.value)).groups()
    assert {*listed(tmp_path, **patterns_in(without)).files} == {"a"}
    assert {*listed(tmp_path, **patterns_in(with_them)).files} == {"a", *paths}


@pytest.mark.parametrize(
    ("include", "expected"),
    [
        (["*", ".ssh"], {"deploy/run", ".ssh/id", ".ssh/keys/old"}),
        ([".aws/config"], {".aws/config"}),
        (["*", ".aws/config"], {"deploy/run", ".aws/config"}),
        (["deploy"], {"deploy/run"}),
        (["deploy", "/deploy/.env"], {"deploy/run", "deploy/.env"}),
        (["*", ".env"], {"deploy/run", ".env", "deploy/.env"}),
        (["*", "/.env"], {"deploy/run", ".env"}),
        (["run", ".env*", ".s?h", "config", ".aws/*"], {"deploy/run"}),
    ],
)
def test_only_naming_an_entry_publishes_it(tmp_path, include, expected):
    paths = [".env", ".ssh/id", ".ssh/keys/old", ".aws/config", ".aws/credentials"]
    make(tmp_path, [*paths, "deploy/run", "deploy/.env"])
    selection = Selection(include)
    selection.is_lasting = True
    assert {*list_path(tmp_path, False, selection).files} == expected


@pytest.mark.parametrize("path", [".ssh", ".env"])
def test_a_protected_entry_may_be_the_shared_path(tmp_path, path):
    assert len(listed(make(tmp_path, [".ssh/id", ".env"]) / path).files) == 1


def test_what_the_patterns_leave_out_causes_no_refusal(tmp_path, caplog):
    make(tmp_path, ["model.bin", ".env", ".ssh/id", ".git/HEAD"])
    assert [*listed(tmp_path, include="*.bin").files] == ["model.bin"]
    (tmp_path / ".p2pignore").write_text(".*")
    assert [*listed(tmp_path).files] == ["model.bin"] and not caplog.messages


@pytest.mark.parametrize("target", ["home/.ssh", "home/.ssh/id"])
def test_a_followed_symlink_is_protected_as_its_target_is(tmp_path, target):
    make(tmp_path, ["home/.ssh/id", "top/a"])
    (tmp_path / "top/link").symlink_to(tmp_path / target)
    with pytest.raises(BadRequest, match="has credentials: link"):
        listed(tmp_path / "top", True)


@pytest.mark.parametrize(
    ("text", "encoding"), [("{}\n", "utf-8"), ("{}\r\n", "utf-16"), ('secret: "{}"', "utf-8")]
)
def test_a_secret_is_known_under_any_name(tmp_path, text, encoding):
    (make(tmp_path, ["a"]) / "notes").write_text(text.format(new_secret()), encoding)
    assert [*listed(tmp_path).protected] == ["notes"]
    assert {*listed(tmp_path, include=["*", "notes"]).files} == {"a", "notes"}


def test_a_change_of_a_protected_entry_is_no_change(tmp_path):
    before = listed(make(tmp_path, ["a", ".git/HEAD"]))
    manifest = hashed(before, False, None).manifest
    make(tmp_path, [".git/index", ".env"])
    assert change_since(before, manifest) == ""
