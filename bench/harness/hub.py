"""A Hugging Face Hub for benchmarks and tests, with the habits of the real one.

It has commits, paged trees, private and gated repositories and traces of Xet. Small files redirect
on the same server, large ones to a second server, the CDN. All bytes share one uplink.
"""

from __future__ import annotations

import hashlib
import json
import re
import socket
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import parse_qs, quote, unquote, urlsplit

from peer.support.throttle import Throttle

LFS_BYTES = 10_000
PAGE = 3
CHUNK_BYTES = 64 * 1024
_API = re.compile(r"/api/(models|datasets)/([^/]+/[^/]+)(?:/([^/]+)(?:/([^/]+)(?:/(.*))?)?)?")
_FILE = re.compile(r"(/api/resolve-cache)?/((?:datasets/)?[^/]+/[^/]+)/resolve/([^/]+)/(.+)")


@dataclass
class Repository:
    """``token``: who is entitled, if it is private or gated."""

    private: bool = False
    gated: bool = False
    token: str = ""
    git_hash: str = "sha1"
    siblings_max: int | None = None
    """The list of siblings is cut short there."""
    refs: dict[str, str] = field(default_factory=dict)
    commits: dict[str, dict[str, dict[str, Any]]] = field(default_factory=dict)
    """The rows of the files, by path."""


class FakeHub:
    """Serves until :meth:`close`. Set the fields at any time."""

    def __init__(self, host: str = "127.0.0.1", bytes_s: int | None = None) -> None:
        self.repositories: dict[str, Repository] = {}
        self.blobs: dict[str, bytes] = {}
        """By ``HASH-SIZE``."""
        self.sent = 0
        """Bytes of files."""
        self.requests: list[tuple[str, str]] = []
        """Path and ``Authorization``; the paths of the CDN begin with ``/cdn/``."""
        self.status = 0
        """Every request gets this one."""
        self.signature = "s"
        """The CDN refuses addresses with another one. Empty: there is no CDN."""
        self.before: Callable[[str], object] = lambda path: None
        """Gets each request before it is answered, and may wait."""
        self.alter: Callable[[int, bytes], bytes] = lambda offset, chunk: chunk
        """Gets each chunk of a file before it is sent, and may wait."""
        self._throttle, self._lock = Throttle(bytes_s), threading.Lock()
        self._servers = [_Server(host, self), _Server(host, self)]
        self.url, self.cdn = (f"http://{host}:{one.server_port}" for one in self._servers)

    def push(self, name: str, files: Mapping[str, bytes], ref: str = "main", **more: Any) -> str:
        """Returns the commit. ``name``: ``org/model`` or ``datasets/org/name``."""
        repository = self.repositories.setdefault(name, Repository(**more))
        rows = {path: self._row(path, data, repository.git_hash) for path, data in files.items()}
        commit = hashlib.new(repository.git_hash, repr((name, rows)).encode()).hexdigest()
        repository.commits[commit], repository.refs[ref] = rows, commit
        return commit

    def _row(self, path: str, data: bytes, git_hash: str) -> dict[str, Any]:
        row: dict[str, Any] = {"type": "file", "path": path, "size": len(data)}
        if len(data) >= LFS_BYTES:
            digest = hashlib.sha256(data).hexdigest()
            lfs = {"oid": digest, "size": len(data), "pointerSize": 130}
            row |= {"oid": digest[::-1][:40], "lfs": lfs, "xetHash": digest[::-1]}
        else:
            blob = b"blob %d\0" % len(data) + data
            digest = row["oid"] = hashlib.new(git_hash, blob).hexdigest()
        self.blobs[f"{digest}-{len(data)}"] = data
        return row

    def passed(self, count: int) -> None:
        self._throttle.wait(count, time.sleep)
        with self._lock:
            self.sent += count

    def close(self) -> None:
        for server in self._servers:
            server.shutdown()
            server.server_close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()


def _key(row: Mapping[str, Any]) -> str:
    return f"{(row.get('lfs') or row)['oid']}-{row['size']}"


class _Server(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, host: str, hub: FakeHub) -> None:
        super().__init__((host, 0), _Handler)
        self.hub = hub
        self.connections: set[socket.socket] = set()
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def process_request(self, request: Any, client_address: Any) -> None:
        self.connections.add(request)
        super().process_request(request, client_address)

    def close_request(self, request: Any) -> None:
        self.connections.discard(request)
        super().close_request(request)

    def server_close(self) -> None:
        """A client that left with a full window sends no reset, and its handler would wait."""
        for connection in self.connections.copy():
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        super().server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: _Server

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, format: str, *args: Any) -> None:
        """Quiet."""

    def do_GET(self) -> None:  # the name that the base class calls
        hub, url = self.server.hub, urlsplit(self.path)
        hub.requests.append((self.path, self.headers.get("Authorization", "")))
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        fields = parse_qs(f"{url.query}&{form}")
        hub.before(self.path)
        if hub.status:
            self._reply(hub.status, {"Retry-After": 30} if hub.status == 429 else {})
        elif url.path.startswith("/cdn/") and fields.get("Signature") != [hub.signature]:
            self._reply(403, {})
        elif url.path.startswith("/cdn/"):
            self._blob(url.path.removeprefix("/cdn/"), {})
        elif found := _FILE.fullmatch(url.path):
            self._file(bool(found[1]), found[2], unquote(found[3]), unquote(found[4]))
        elif found := _API.fullmatch(url.path):
            kind, name, call, ref, path = map(unquote, found.groups(""))
            name = name if kind == "models" else f"{kind}/{name}"
            self._api(name, call or "revision", ref or "main", path, fields)
        else:
            self._reply(404, {})

    do_HEAD = do_POST = do_GET

    def _commit(self, name: str, ref: str, *, reads: bool) -> tuple[Repository, str] | None:
        """None: the refusal was sent."""
        found = self.server.hub.repositories.get(name)
        given = self.headers.get("Authorization", "").removeprefix("Bearer ")
        if found is None or (found.private and given != found.token):
            self._reply(404 if given else 401, {"X-Error-Code": "RepoNotFound"} if given else {})
        elif reads and found.gated and given != found.token:
            self._reply(403 if given else 401, {"X-Error-Code": "GatedRepo"})
        elif (commit := found.refs.get("main" if ref == "HEAD" else ref, ref)) not in found.commits:
            self._reply(404, {"X-Error-Code": "RevisionNotFound"})
        else:
            return found, commit
        return None

    def _api(self, name: str, call: str, ref: str, path: str, asked: dict[str, list[str]]) -> None:
        if (found := self._commit(name, ref, reads=call == "auth-check")) is None:
            return
        repository, commit = found
        rows = dict(repository.commits[commit])
        if call == "auth-check":
            self._reply(200, {"Content-Length": 2})
            self.wfile.write(b"OK")
            return
        if call == "revision":
            rights = {"private": repository.private, "gated": repository.gated and "manual"}
            siblings = [{"rfilename": one} for one in rows][: repository.siblings_max]
            info = {"id": name.removeprefix("datasets/"), "sha": commit, "siblings": siblings}
            self._json({**info, **rights, "xetEnabled": True})
            return
        if call == "refs":
            refs = repository.refs.items()
            heads = [{"name": k, "ref": f"refs/heads/{k}", "targetCommit": v} for k, v in refs]
            self._json({"branches": heads, "tags": [], "converts": []})
            return
        for one in [*rows]:
            while one := one.rpartition("/")[0]:
                rows[one] = {"type": "directory", "path": one, "oid": "d" * 40, "size": 0}
        if asked.get("expand", [""])[0].lower() == "true":
            last = {"id": commit, "title": "push", "date": "2025-01-01T00:00:00.000Z"}
            rows = {one: {**row, "lastCommit": last} for one, row in rows.items()}
        if call == "paths-info":
            self._json([rows[one] for one in asked.get("paths", ()) if one in rows])
            return
        prefix, deep = path and f"{path}/", asked.get("recursive", [""])[0].lower() == "true"
        below = [
            row
            for one, row in sorted(rows.items())
            if one.startswith(prefix) and (deep or "/" not in one.removeprefix(prefix))
        ]
        if call != "tree" or not below:
            self._reply(404, {"X-Error-Code": "EntryNotFound"})
            return
        at = int(asked.get("cursor", ["0"])[0]) + PAGE
        page = f"{self.server.hub.url}{urlsplit(self.path).path}?recursive={deep}&cursor={at}"
        self._json(below[at - PAGE : at], f'<{page}>; rel="next"' if at < len(below) else "")

    def _file(self, is_cached: bool, name: str, ref: str, path: str) -> None:
        if (found := self._commit(name, ref, reads=True)) is None:
            return
        commit = found[1]
        headers = {"X-Repo-Commit": commit}
        if (row := found[0].commits[commit].get(path)) is None:
            self._reply(404, {**headers, "X-Error-Code": "EntryNotFound"})
        elif not self.server.hub.signature:
            self._blob(_key(row), headers)
        elif lfs := row.get("lfs"):
            linked = {"X-Linked-Etag": f'"{lfs["oid"]}"', "X-Linked-Size": row["size"]}
            hub = self.server.hub
            location = f"{hub.cdn}/cdn/{_key(row)}?Signature={hub.signature}"
            xet = {"X-Xet-Hash": row["xetHash"], "X-Xet-Refresh-Route": f"/api/models/{name}/xet"}
            self._reply(302, {**headers, **linked, **xet, "Location": location})
        elif is_cached:
            self._blob(_key(row), headers)
        else:
            location = f"/api/resolve-cache/{name}/resolve/{commit}/{quote(path)}"
            self._reply(307, {**headers, "Location": location})

    def _blob(self, key: str, more: Mapping[str, str]) -> None:
        digest = key.partition("-")[0]
        hub, headers = self.server.hub, {**more, "ETag": f'"{digest}"', "Accept-Ranges": "bytes"}
        data = hub.blobs[key]
        start, end = 0, len(data)
        if wanted := self.headers.get("Range"):
            first, last = wanted.removeprefix("bytes=").split("-")
            start, end = int(first), min(int(last or end) + 1, end)
            headers["Content-Range"] = f"bytes {start}-{end - 1}/{len(data)}"
        self._reply(206 if wanted else 200, {**headers, "Content-Length": end - start})
        for at in range(start, end, CHUNK_BYTES) if self.command != "HEAD" else ():
            chunk = hub.alter(at, data[at : min(at + CHUNK_BYTES, end)])
            hub.passed(len(chunk))
            self.wfile.write(chunk)

    def _json(self, value: Any, link: str = "") -> None:
        body, headers = json.dumps(value).encode(), {"Link": link} if link else {}
        self._reply(
            200, {**headers, "Content-Type": "application/json", "Content-Length": len(body)}
        )
        self.wfile.write(body)

    def _reply(self, status: int, headers: Mapping[str, Any]) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": 0, **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
