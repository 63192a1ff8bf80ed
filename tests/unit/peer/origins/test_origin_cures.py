"""An origin's error says what to do."""

import errno

import pytest

from peer.origins import local, others
from peer.origins.files import CORRECT_URL, WITH_ACCESS, OriginRefused


class NoCredentialsError(Exception):
    pass


@pytest.mark.parametrize(
    ("error", "cure"),
    [
        (FileNotFoundError("a"), CORRECT_URL),
        (NotADirectoryError("a"), CORRECT_URL),
        (PermissionError("Access Denied."), WITH_ACCESS),
        (NoCredentialsError("none found"), WITH_ACCESS),
    ],
)
def test_a_refusal_of_a_bucket(error, cure):
    found = others._error_of("s3://b/a", error)
    assert type(found) is OriginRefused
    assert found.message.endswith(f". {cure}") and ".." not in found.message


@pytest.mark.parametrize(
    ("number", "end"),
    [(errno.ENOENT, CORRECT_URL), (errno.EACCES, WITH_ACCESS), (errno.EIO, "why")],
)
def test_a_local_path_that_cannot_be_read(number, end):
    assert local._refusal(OSError(number, "why", "/a")).message.endswith(end)
