"""A secret is read as people save and paste it, and no message quotes it."""

import traceback
from pathlib import Path

import pytest

from tracker_raft import BadRequest, SignerTrust, new_secret
from tracker_raft.identity.join_token import SCHEME
from tracker_raft.identity.secret import PREFIX, read_secret

SECRET = new_secret()


def wrapped(text):
    return "\r\n".join(text[start : start + 76] for start in range(0, len(text), 76))


def test_a_new_secret_is_one_line_with_authorities_of_its_own():
    secret = read_secret(SECRET)
    assert SECRET.isascii() and SECRET.split() == [SECRET] == [secret.text()]
    assert secret.trust is SignerTrust.CLUSTER
    assert secret.clusters != read_secret(new_secret()).clusters
    assert "PRIVATE" not in repr(secret)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("form", ["{}\n".format, '"{}"\r\n'.format, " '{}' ".format, wrapped])
def test_editors_and_shells_do_not_spoil_it(tmp_path, form, encoding):
    (tmp_path / "secret").write_bytes(form(SECRET).encode(encoding))
    for given in (tmp_path / "secret", form(SECRET), form(SECRET).encode(encoding)):
        assert read_secret(given).text() == SECRET


MISTAKES = {
    "nothing": ("\n", "is empty"),
    "a password": ("correct horse battery staple", "no password can serve"),
    "its start": (SECRET[:-3], "copy the whole line again"),
    "a gap": (SECRET[:200] + SECRET[204:], "copy the whole line again"),
    "only the prefix": (PREFIX, "copy the whole line again"),
    "a newer one": (SECRET.replace("-1.", "-2.", 1), "newer release"),
    "a join token": (f"{SCHEME}10.0.0.1:7000/abc", "give it to --join"),
    "a path as text": ("~/cluster.secret", "the name of a file"),
    "itself as a path": (Path(SECRET), "is the secret itself"),
    "a missing file": (Path("/nowhere/secret"), "No such file"),
    "binary data": (b"\xff\x00\x80", "is not UTF-8"),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_is_named_and_not_quoted(mistake):
    given, reason = MISTAKES[mistake]
    with pytest.raises(BadRequest, match=reason) as refusal:
        read_secret(given)
    printed = "".join(traceback.format_exception(refusal.value))
    assert SECRET[30:60] not in printed and "battery" not in printed
