"""Object stores and a Hugging Face Hub on loopback: as much of each as reading needs."""

from __future__ import annotations

import hashlib
import json
import re
import threading
from contextlib import suppress
from email.utils import parsedate_to_datetime
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape

from closing_server import ClosingServer

TIME = "Mon, 01 Jan 2024 00:00:00 GMT"
"""Of every object, so that only its ETag shows a change."""
PAGE = 2
LFS_BYTES = 1000


class StorageServer:
    """The bucket ``bucket``, or the repository ``org/model``. ``kind``: s3, gs, abfs or hf."""

    def __init__(self, kind):
        self.kind = kind
        self.objects = {}
        self.commits = {}
        self.readable = ""
        """Keys and listings outside this prefix are denied."""
        self.damage = lambda data: data
        """What is sent of the bytes of an object; the headers announce the right length."""
        self.after_read = lambda: None
        self.requests = []
        """(path, Authorization)."""
        self.sent = self.connections = 0
        self._server = ClosingServer(_Handler)
        self._server.store = self
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self._thread.start()

    def commit(self):
        """The id of the objects as they are now, under which they stay readable."""
        objects = dict(self.objects)
        commit = hashlib.sha1(repr({k: _tag(v) for k, v in objects.items()}).encode()).hexdigest()
        self.commits[commit] = objects
        return commit

    def __enter__(self):
        return self

    def __exit__(self, *exc_info):
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


def _iso_time():
    return f"{parsedate_to_datetime(TIME):%Y-%m-%dT%H:%M:%S}.000Z"


def _tag(data):
    return hashlib.md5(data).hexdigest()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.store = self.server.store
        self.store.connections += 1
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self):
        self.store.requests.append((self.path, self.headers.get("Authorization")))
        url = urlsplit(self.path)
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        getattr(self, self.store.kind)(url.path, dict(parse_qsl(url.query or form)))

    do_HEAD = do_POST = do_GET

    def log_message(self, *_):
        """Quiet."""

    def reply(self, status, body=b"", headers=(), sent=None):
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body if sent is None else sent)
            self.close_connection = sent is not None and len(sent) < len(body)

    def object(self, data, more=()):
        headers = {"ETag": f'"{_tag(data)}"', "Last-Modified": TIME, **dict(more)}
        wanted = self.headers.get("Range") or self.headers.get("x-ms-range")
        if not wanted:
            return self.reply(200, data, headers)
        first, last = map(int, wanted.removeprefix("bytes=").split("-"))
        if first >= len(data):
            return self.reply(416, b"", {"Content-Range": f"bytes */{len(data)}"})
        part = data[first : last + 1]
        headers["Content-Range"] = f"bytes {first}-{first + len(part) - 1}/{len(data)}"
        sent = self.store.damage(part)
        self.store.sent += len(sent)
        self.store.after_read()
        return self.reply(206, part, headers, sent)

    def listed(self, query):
        """The objects and the folders that a listing has."""
        prefix, objects, folders = query.get("prefix", ""), {}, set()
        for key, data in sorted(self.store.objects.items()):
            first, slash, _ = key.removeprefix(prefix).partition("/")
            if key.startswith(prefix) and slash and query.get("delimiter"):
                folders.add(f"{prefix}{first}/")
            elif key.startswith(prefix):
                objects[key] = data
        return objects, sorted(folders)

    def refusal(self, key, query):
        if not (key or query.get("prefix", "")).startswith(self.store.readable):
            return 403
        return 404 if key and key not in self.store.objects else 0

    def s3(self, path, query):
        key = unquote(path).removeprefix("/bucket").removeprefix("/")
        if status := self.refusal(key, query):
            code = {403: "AccessDenied", 404: "NoSuchKey"}[status]
            return self.reply(status, f"<Error><Code>{code}</Code></Error>".encode())
        if key:
            return self.object(self.store.objects[key])
        at, objects = int(query.get("continuation-token", 0)), [*self.listed(query)[0].items()]
        text = "".join(
            f"<Contents><Key>{escape(key)}</Key><Size>{len(data)}</Size>"
            f'<ETag>"{_tag(data)}"</ETag><LastModified>{_iso_time()}</LastModified></Contents>'
            for key, data in objects[at : at + PAGE]
        )
        if at + PAGE < len(objects):
            text += "<IsTruncated>true</IsTruncated>"
            text += f"<NextContinuationToken>{at + PAGE}</NextContinuationToken>"
        return self.reply(200, f"<ListBucketResult>{text}</ListBucketResult>".encode())

    def gs(self, path, query):
        def row(key, data):
            evidence = {"etag": _tag(data), "updated": _iso_time()}
            return {"kind": "storage#object", "name": key, "size": len(data), **evidence}

        key = unquote(path.partition("/b/bucket/o")[2].removeprefix("/"))
        if status := self.refusal(key, query):
            return self.reply(status, {"error": {"code": status, "message": "refused"}})
        if query.get("alt") == "media":
            return self.object(self.store.objects[key])
        if key:
            return self.reply(200, row(key, self.store.objects[key]))
        objects, folders = self.listed(query)
        items = [row(*one) for one in objects.items()]
        return self.reply(200, {"kind": "storage#objects", "items": items, "prefixes": folders})

    def abfs(self, path, query):
        key = unquote(path).removeprefix("/account/bucket").removeprefix("/")
        if status := self.refusal(key, query):
            code = {403: "AuthorizationFailure", 404: "BlobNotFound"}[status]
            return self.reply(status, b"", {"x-ms-error-code": code})
        if key:
            return self.object(self.store.objects[key], {"x-ms-blob-type": "BlockBlob"})
        objects, folders = self.listed(query)
        text = "".join(
            f"<Blob><Name>{escape(key)}</Name><Properties><Last-Modified>{TIME}</Last-Modified>"
            f"<Etag>{_tag(data)}</Etag><Content-Length>{len(data)}</Content-Length>"
            f"<BlobType>BlockBlob</BlobType></Properties></Blob>"
            for key, data in objects.items()
        )
        text += "".join(f"<BlobPrefix><Name>{escape(one)}</Name></BlobPrefix>" for one in folders)
        text = f'<EnumerationResults ContainerName="bucket"><Blobs>{text}</Blobs><NextMarker/>'
        body = f"{text}</EnumerationResults>".encode()
        return self.reply(200, body, {"Content-Type": "application/xml"})

    def hf(self, path, query):
        found = re.fullmatch(
            r"(?:/api)?(?:/models|/datasets)?/org/model/([^/]+)/([^/]+)/?(.*)", path
        )
        if self.store.readable or not found:
            return self.reply(403, b"", {"X-Error-Code": "GatedRepo"})
        call, revision, key = map(unquote, found.groups())
        commit = self.store.commit() if revision in ("main", "refs/pr/1") else revision
        if (objects := self.store.commits.get(commit)) is None:
            return self.reply(404, b"", {"X-Error-Code": "RevisionNotFound"})
        if call == "revision":
            return self.reply(200, {"id": "org/model", "sha": commit})
        if call == "resolve":
            return self.reply(307, b"", {"Location": f"/api/org/model/cache/{commit}/{quote(key)}"})
        if call == "cache":
            return self.object(objects[key])
        rows = [_hub_row(*one) for one in sorted(objects.items())]
        folders = {one.rpartition("/")[0] for one in objects} - {""}
        rows += [{"type": "directory", "path": one, "size": 0} for one in sorted(folders)]
        if call == "paths-info":
            return self.reply(200, [row for row in rows if row["path"] == query["paths"]])
        rows = [row for row in rows if row["path"].startswith(key and f"{key}/")]
        at = int(query.get("cursor", 0))
        link = {"Link": f'<{self.store.url}{path}?recursive=true&cursor={at + PAGE}>; rel="next"'}
        return self.reply(200, rows[at : at + PAGE], link if at + PAGE < len(rows) else {})


def _hub_row(path, data):
    blob = hashlib.sha1(b"blob %d\0" % len(data) + data).hexdigest()
    row = {"type": "file", "path": path, "size": len(data), "oid": blob}
    if len(data) >= LFS_BYTES:
        row["lfs"] = {"oid": hashlib.sha256(data).hexdigest(), "size": len(data)}
    return row
