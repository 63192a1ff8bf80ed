"""Origins as they are in the field: nginx, an S3 server, and what fsspec reads."""

from __future__ import annotations

import hashlib
import os
import random
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from copy import replace
from pathlib import Path
from typing import Any

import pytest
from ports import free_port
from waiting import wait_until

from peer.origins.files import (
    Origin,
    OriginChanged,
    OriginError,
    OriginFile,
    read_all,
    reason_of,
)
from peer.origins.opening import is_listed, open_origin
from tracker_raft.config import MIB

DATA = random.Random(1).randbytes(3 * MIB + 5)


def everything(origin: Origin, file: OriginFile) -> bytes:
    """Read from the middle on, then the beginning, as two peers do."""
    half = file.size // 2
    parts = [
        read_all(origin, file, *part, lambda _: None) for part in ((half, file.size), (0, half))
    ]
    end, start = (b"".join(part) for part in parts)
    return start + end


# -- nginx ----------------------------------------------------------------------------------------

NGINX = """
daemon off; pid {top}/pid; error_log {top}/error.log;
events {{}}
http {{
  access_log off; client_body_temp_path {top}/t; proxy_temp_path {top}/t; fastcgi_temp_path {top}/t;
  uwsgi_temp_path {top}/t; scgi_temp_path {top}/t;
  server {{ listen 127.0.0.1:{port}; root {top}/files; }}
}}
"""


@pytest.fixture
def nginx(tmp_path: Path) -> Iterator[str]:
    """The URL of its files."""
    program = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
    if program is None:
        pytest.skip("no nginx on this machine")
    port = free_port()
    (tmp_path / "files").mkdir(mode=0o755)
    tmp_path.chmod(0o755)
    settings = tmp_path / "nginx.conf"
    user = "user root;" if os.geteuid() == 0 else ""
    settings.write_text(user + NGINX.format(top=tmp_path, port=port))
    process = subprocess.Popen([program, "-c", str(settings), "-e", str(tmp_path / "error.log")])
    try:
        wait_until((tmp_path / "pid").exists, "nginx runs")
        yield f"http://127.0.0.1:{port}/"
    finally:
        process.terminate()
        process.wait()


def test_nginx_serves_ranges_and_shows_a_change(nginx: str, tmp_path: Path) -> None:
    """Broken: the most common server cannot be read in parts, or mixes two versions."""
    place = tmp_path / "files" / "a.bin"
    place.write_bytes(DATA)
    (tmp_path / "files" / "empty").touch()
    with closing(open_origin(f"{nginx}a.bin", [nginx])) as origin:
        (file,) = origin.describe()
        assert (file.path, file.size, origin.has_ranges) == ("", len(DATA), True)
        assert everything(origin, file) == DATA
        place.write_bytes(DATA[:-1])
        with pytest.raises(OriginChanged):
            everything(origin, file)
    with closing(open_origin(f"{nginx}empty", [nginx])) as origin:
        assert [file.size for file in origin.describe()] == [0]


# -- fsspec ---------------------------------------------------------------------------------------


def check_tree(url: str, write: Any) -> None:
    """``write`` puts bytes at a path below ``url``."""
    for path, data in {"a.bin": DATA, "sub/b": b"b", "sub/deep/c": b""}.items():
        write(path, data)
    with closing(open_origin(url, [url])) as origin:
        files = {file.path: file for file in origin.describe()}
        assert {path: file.size for path, file in files.items()} == {
            "a.bin": len(DATA),
            "sub/b": 1,
            "sub/deep/c": 0,
        }
        assert everything(origin, files["a.bin"]) == DATA
        write("a.bin", DATA + b"x")
        with pytest.raises(OriginChanged):
            everything(origin, files["a.bin"])
    with closing(open_origin(f"{url}sub/b", [url])) as origin:
        (alone,) = origin.describe()
        assert (alone.path, everything(origin, alone)) == ("", b"b")
    with closing(open_origin(f"{url}nothing", [url])) as origin, pytest.raises(OriginError):
        origin.describe()


def test_what_fsspec_reads_becomes_a_tree() -> None:
    """Broken: a prefix of a bucket loses files, or their paths."""
    fsspec = pytest.importorskip("fsspec")
    memory = fsspec.filesystem("memory")
    check_tree("memory://set/", lambda path, data: memory.pipe(f"/set/{path}", data))


@pytest.mark.full
def test_a_bucket_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: models in S3 cannot be an origin."""
    server = pytest.importorskip("moto.server")
    s3fs = pytest.importorskip("s3fs")
    with ExitStack() as ends:
        moto = server.ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
        moto.start()
        ends.callback(moto.stop)
        host, port = moto.get_host_and_port()
        for name, value in {
            "AWS_ACCESS_KEY_ID": "key",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_ENDPOINT_URL": f"http://{host}:{port}",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }.items():
            monkeypatch.setenv(name, value)
        ends.callback(s3fs.S3FileSystem.clear_instance_cache)  # they keep the endpoint
        files = s3fs.S3FileSystem(use_listings_cache=False)
        files.mkdir("bucket")
        check_tree("s3://bucket/set/", lambda path, data: files.pipe(f"bucket/set/{path}", data))


# -- what a machine allows ------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("url", "listed"),
    [
        ("s3://bucket/models/a", True),
        ("s3://bucket/models", True),
        ("s3://bucket/models-private/a", False),
        ("s3://bucket/models/../private/a", False),
        ("s3://bucket/models/%2e%2e/private/a", False),
        ("zip://x::s3://bucket/models/a", False),
        ("s3://bucket/models/a::b", True),
        ("s3://other/models/a", False),
    ],
)
def test_only_what_lies_below_a_listed_url_is_allowed(url: str, listed: bool) -> None:
    """Broken: allowing one directory allows its neighbours."""
    assert is_listed(url, ["s3://bucket/models"]) is listed


def test_a_question_mark_hides_no_step_upwards() -> None:
    """Broken: only HTTP has queries. Elsewhere the rest of the path leads out of what is listed."""
    assert not is_listed("s3://bucket/models/?/../../private", ["s3://bucket/models"])
    assert is_listed("https://a/b?from=../c", ["https://a/"])


def test_no_spelling_leads_out_of_what_is_listed() -> None:
    """Broken: decoding makes a chain of file systems, or a revision a step upwards."""
    assert not is_listed("gs://bucket/a%3A%3Afile:///etc", ["gs://bucket/"])
    assert not is_listed("hf://org/model@../other", ["hf://org/"])
    assert is_listed("gs://bucket/my%20data/a", ["gs://bucket/my data/"])
    assert is_listed("http://[::1]:8000/a", ["http://[::1]:8000/"])


def test_a_linked_directory_is_not_left_out_silently(tmp_path: Path) -> None:
    """Broken: a tree is published without some of its files, and nobody notices."""
    (tmp_path / "set").mkdir()
    (tmp_path / "set" / "more").symlink_to(tmp_path)
    url = f"file://{tmp_path}/set"
    with closing(open_origin(url, [url])) as origin, pytest.raises(OriginError, match="more"):
        origin.describe()


def test_what_others_see_of_an_error_has_no_signed_url() -> None:
    """Broken: a library's error brings this machine's credentials to all who see the name."""
    error = OriginError("401, url='https://a/b?X-Amz-Signature=secret&b=c', is it right? Look")
    assert reason_of(error) == "401, url='https://a/b?...', is it right? Look"


# -- versions -------------------------------------------------------------------------------------


def described(url: str) -> tuple[Origin, dict[str, OriginFile]]:
    origin = open_origin(url, [url])
    return origin, {file.path: file for file in origin.describe()}


def test_a_file_that_is_replaced_with_its_old_time_is_another_version(tmp_path: Path) -> None:
    """Broken: 'rsync -t' or 'cp -p' during a read gives a file with bytes of both."""
    place = tmp_path / "a"
    place.write_bytes(b"old")
    before = place.stat()
    origin, files = described(f"file://{tmp_path}")

    def replaced() -> bool:
        place.write_bytes(b"new")
        os.utime(place, ns=(before.st_atime_ns, before.st_mtime_ns))
        return place.stat().st_ctime_ns != before.st_ctime_ns

    wait_until(replaced, "the clock of the file system has ticked")
    assert described(f"file://{tmp_path}")[1]["a"].version != files["a"].version
    with pytest.raises(OriginChanged, match="changed"):
        everything(origin, files["a"])
    place.unlink()
    with pytest.raises(OriginChanged, match="removed"):
        everything(origin, files["a"])


def test_a_file_system_without_versions_needs_the_hash(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: no version before and none after counts as the same one."""
    memory = pytest.importorskip("fsspec").filesystem("memory")
    memory.pipe("/plain/a", b"old")
    origin, files = described("memory://plain/")
    memory.pipe("/plain/a", b"new")
    with pytest.raises(OriginChanged):
        everything(origin, files["a"])
    monkeypatch.delattr(type(memory), "modified")
    origin, files = described("memory://plain/")
    with pytest.raises(OriginError, match="--sha256"):
        everything(origin, files["a"])
    assert everything(origin, replace(files["a"], sha256=bytes(32))) == b"new"


def test_a_folder_that_cannot_be_listed_is_not_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: fsspec's walk skips it, and a tree is published without its files."""
    memory = pytest.importorskip("fsspec").filesystem("memory")
    memory.pipe({"/partly/a": b"a", "/partly/closed/b": b"b"})
    ls = type(memory).ls

    def denying(self: Any, path: str, **options: Any) -> Any:
        if "closed" in path:
            raise PermissionError(path)
        return ls(self, path, **options)

    monkeypatch.setattr(type(memory), "ls", denying)
    with pytest.raises(OriginError, match="closed"):
        described("memory://partly/")


# -- a Hugging Face cache -------------------------------------------------------------------------


def test_a_cache_of_hugging_face_is_read_through_its_links(tmp_path: Path) -> None:
    """Broken: the model that one machine has downloaded cannot be the origin of the others."""
    repository, digest = tmp_path / "models--org--model", hashlib.sha256(DATA).digest()
    snapshot = repository / "snapshots" / ("1" * 40)
    for folder in (snapshot / "onnx", repository / "blobs", snapshot.with_name("2" * 40)):
        folder.mkdir(parents=True)
    (repository / "blobs" / digest.hex()).write_bytes(DATA)
    (snapshot / "onnx" / "weights").symlink_to(f"../../../blobs/{digest.hex()}")
    with pytest.raises(OriginError, match="Publish one of the folders"):
        described(f"file://{repository}")
    (repository / "refs").mkdir()
    (repository / "refs" / "main").write_text(snapshot.name)
    for top in (repository, snapshot):
        origin, files = described(f"file://{top}")
        assert {path: file.sha256 for path, file in files.items()} == {"onnx/weights": digest}
        assert everything(origin, files["onnx/weights"]) == DATA
    (tmp_path / "secret").write_text("key")
    (repository / "blobs" / "out").symlink_to(tmp_path / "secret")
    (snapshot / "config").symlink_to("../../blobs/out")
    with pytest.raises(OriginError, match="config is no regular file"):
        described(f"file://{snapshot}")
