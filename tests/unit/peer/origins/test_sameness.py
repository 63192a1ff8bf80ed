"""Which evidence makes two files of an origin the same."""

import base64
from copy import replace
from datetime import UTC, datetime

import pytest

from peer.content.manifest import content_id
from peer.origins import s3
from peer.origins.draft import as_drafted, draft_of, listing_id
from peer.origins.files import Clock, OriginFile
from peer.origins.redirects import selector
from peer.origins.replies import stated_hash
from peer.origins.sameness import has_changed, identity, seconds_of

HASH = bytes(range(32))


def stored(time_s):
    return s3._file("a", 1, "a", {"ETag": "0", "LastModified": datetime.fromtimestamp(time_s, UTC)})


@pytest.mark.parametrize(("sha256", "differ"), [(b"", True), (HASH, False)])
def test_a_time_tells_files_with_one_etag_apart_unless_a_hash_decides(sha256, differ):
    old, new = (replace(stored(time_s), sha256=sha256) for time_s in (10, 20))
    assert has_changed(old, new) == (identity("u", old) != identity("u", new)) == differ
    assert (
        (draft_of([old]) != draft_of([new])) == (listing_id([old]) != listing_id([new])) == differ
    )


def test_neither_rounding_nor_a_late_mirror_is_a_change():
    assert not has_changed(stored(10.5), stored(11))
    listed = replace(stored(10), clock=Clock.SERVER, listed_s=30)
    assert [has_changed(listed, stored(time_s)) for time_s in (20, 30)] == [False, True]


def test_a_reader_joins_the_draft_of_an_older_release():
    assert as_drafted([stored(10)], content_id(draft_of([OriginFile("a", 1, "0")]).encode()))


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        ("/f?a=1&b=2&Signature=1", "/f?b=2&Signature=2&a=1", True),
        ("/f?a=1&a=2", "/f?a=2&a=1", False),
        ("/f?x-oss-date=1&x-oss-signature=1", "/f?x-oss-date=2&x-oss-signature=2", True),
        ("/f?x-oss-process=1&x-oss-signature=1", "/f?x-oss-process=2&x-oss-signature=2", False),
        (f"/{HASH.hex()}?auth_key=1", f"/{HASH.hex()}?auth_key=2", False),
        ("/f?x-build-date=1&Signature=1", "/f?x-build-date=2&Signature=2", False),
    ],
)
def test_what_selects_a_file(one, other, is_same):
    assert (selector(one) == selector(other)) == is_same


SIGNED = {
    "OSS 1": "/f?security-token=#&OSSAccessKeyId=#&Expires=#&Signature=#",
    "OSS 2": "/f?security-token=#&x-oss-signature-version=OSS2&x-oss-expires=#"
    "&x-oss-access-key-id=#&x-oss-signature=#",
    "OSS 4": "/f?x-oss-security-token=#&x-oss-date=#&x-oss-expires=#&x-oss-credential=#"
    "&x-oss-signature-version=OSS4-HMAC-SHA256&x-oss-signature=#",
    "COS": "/f?q-sign-algorithm=sha1&q-ak=#&q-sign-time=#&q-key-time=#&q-header-list=host"
    "&q-url-param-list=&q-signature=#&x-cos-security-token=#",
    "B2": "/file/bucket/f.gguf?Authorization=#",
    "ModelScope": f"/prod/lfs-objects/00/01/{HASH[2:].hex()}?filename=f&auth_key=#",
}


@pytest.mark.parametrize("store", SIGNED)
def test_a_new_signature_selects_no_other_file_but_a_version_does(store):
    one, other = (SIGNED[store].replace("#", digit) for digit in "12")
    assert selector(one) == selector(other) != selector(f"{other}&versionId=2")


def test_a_hash_counts_only_for_the_plain_file():
    headers = {"Repr-Digest": f"sha-256=:{base64.b64encode(HASH).decode()}:"}
    assert stated_hash(headers) == HASH
    assert not stated_hash(headers | {"Content-Encoding": "gzip"})


def test_times_in_each_form():
    forms = 60, "1970-01-01T00:01:00.000Z", "Thu, 01 Jan 1970 00:01:00 GMT", "soon", None
    assert [*map(seconds_of, forms)] == [60, 60, 60, 0, 0]
