"""A container registry for tests, after the OCI distribution specification. It needs no root.

It has the habits of large public registries: even a public image takes a bearer token, and a blob
comes by a redirect to a signed address, which refuses ``HEAD`` and ``Authorization``. The registry,
its token realm and its storage each listen on a port of their own.

    with Registry() as registry:
        image = registry.add_image("team/app", "v1", [b"one", b"two"])
        registry.restrict("team/app", "ann")
        ...  # pull f"{registry.host}/team/app:v1"
        assert registry.sent[image.layers[0]] == 3
"""

from __future__ import annotations

import base64
import contextlib
import gzip
import hashlib
import io
import json
import platform
import re
import secrets
import socket
import ssl
import tarfile
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import parse_qs, urlsplit

INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
PASSWORDS = {"ann": "secret-of-ann", "bob": "secret-of-bob"}
CHUNK = 65_536

_ROUTE = re.compile(r"/v2/(.+)/(manifests|blobs|referrers|tags)/([^/]+)")


def digest_of(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def basic(user: str) -> str:
    """The value of ``Authorization`` with the password of ``user``."""
    return "Basic " + base64.b64encode(f"{user}:{PASSWORDS[user]}".encode()).decode()


def tar_of(files: Mapping[str, bytes], mode: int = 0o644) -> bytes:
    """A layer that a real runtime can unpack."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(data), mode
            archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()


@dataclass(frozen=True)
class Image:
    """A manifest or an index, and the digests that it names."""

    manifest: bytes
    media_type: str
    config: str = ""
    layers: tuple[str, ...] = ()

    @property
    def digest(self) -> str:
        return digest_of(self.manifest)


@dataclass(frozen=True)
class Request:
    """One request. ``site`` is "registry", "realm" or "storage"; header names are in lower case."""

    site: str
    method: str
    path: str
    query: dict[str, list[str]]
    headers: dict[str, str]


class Registry:
    """A registry that serves until :meth:`close`. Set the fields before or while it serves."""

    def __init__(self, tls: ssl.SSLContext | None = None, address: str = "127.0.0.1") -> None:
        self.auth = "bearer"
        """With "bearer" every pull takes a token. With "basic" only private repositories ask for
        a password, and with "none" nothing is checked."""
        self.redirects = True
        self.ranges = True
        self.expires_in = 300
        """What the realm says of its tokens. Only :meth:`expire` ends them."""
        self.status: int | None = None
        """If set, every request gets this status, such as 429 or 503."""
        self.down = False
        """Every connection ends without an answer."""
        self.answering = threading.Event()
        """Clear it for silence: requests wait until it is set again."""
        self.answering.set()
        self.corrupt: set[str] = set()
        """The digests whose middle byte is sent wrong."""
        self.cut_after: int | None = None
        """Each body of a blob ends after this many bytes."""
        self.answer_first: Callable[[Handler, Request], bool] = lambda handler, request: False
        """May answer a request itself, and returns whether it has."""
        self.requests: list[Request] = []
        self.sent: Counter[str] = Counter()
        """Bytes of each blob and manifest, by digest."""
        self.blobs: dict[tuple[str, str], bytes] = {}
        """By repository and digest."""
        self.manifests: dict[tuple[str, str], Image] = {}
        """By repository and tag, and by repository and digest."""
        self.readers: dict[str, set[str]] = {}
        """The users who may read each private repository."""
        self.tokens: dict[str, tuple[str, set[str]]] = {}
        """The user, or "", and the repositories of each valid token."""
        self.signed: dict[str, tuple[str, str]] = {}
        self.holds: dict[str, tuple[int, threading.Event]] = {}
        self.lock = threading.Lock()
        self._scheme = "http" if tls is None else "https"
        self._sites = {
            name: _Site(self, name, address, tls) for name in ("registry", "realm", "storage")
        }
        self.host, self.realm_host, self.storage_host = (one.host for one in self._sites.values())
        self.url = f"{self._scheme}://{self.host}"
        self.realm = f"{self._scheme}://{self.realm_host}/token"
        self.storage = f"{self._scheme}://{self.storage_host}"
        """Challenges name ``realm`` and redirects name ``storage``. A test may change both."""

    def add_blob(self, repository: str, data: bytes, media_type: str = LAYER) -> dict[str, Any]:
        """Store a blob, and return its descriptor."""
        self.blobs[repository, digest_of(data)] = data
        return {"mediaType": media_type, "digest": digest_of(data), "size": len(data)}

    def add_manifest(
        self,
        repository: str,
        tag: str | None,
        fields: Mapping[str, Any],
        media_type: str = MANIFEST,
    ) -> Image:
        """Store a manifest. Its odd indentation shows if someone encodes it again."""
        whole = {"schemaVersion": 2, "mediaType": media_type, **fields}
        image = Image(
            json.dumps(whole, indent=3).encode(),
            media_type,
            fields.get("config", {}).get("digest", ""),
            tuple(one["digest"] for one in fields.get("layers", ())),
        )
        for reference in filter(None, (tag, image.digest)):
            self.manifests[repository, reference] = image
        return image

    def add_image(
        self,
        repository: str,
        tag: str | None,
        layers: Iterable[bytes],
        architecture: str = ARCHITECTURE,
    ) -> Image:
        """Store an image, or move its tag. A real runtime needs layers from :func:`tar_of`."""
        described, unpacked = [], []
        for data in layers:
            zipped = data.startswith(b"\x1f\x8b\x08")
            described.append(self.add_blob(repository, data, LAYER + "+gzip" * zipped))
            unpacked.append(digest_of(gzip.decompress(data) if zipped else data))
        rootfs = {"type": "layers", "diff_ids": unpacked}
        settings = {"os": "linux", "architecture": architecture, "config": {}, "rootfs": rootfs}
        config = self.add_blob(repository, json.dumps(settings).encode(), CONFIG)
        return self.add_manifest(repository, tag, {"config": config, "layers": described})

    def add_index(self, repository: str, tag: str | None, images: Mapping[str, Image]) -> Image:
        """Store an index of ``images``, whose keys are platforms such as "linux/arm64/v8"."""
        entries = [
            {
                "mediaType": image.media_type,
                "digest": image.digest,
                "size": len(image.manifest),
                "platform": dict(
                    zip(("os", "architecture", "variant"), name.split("/"), strict=False)
                ),
            }
            for name, image in images.items()
        ]
        return self.add_manifest(repository, tag, {"manifests": entries}, INDEX)

    def add_artifact(
        self,
        repository: str,
        tag: str | None,
        files: Mapping[str, bytes],
        annotation: str = "org.opencontainers.image.title",
        media_type: str = "application/octet-stream",
    ) -> Image:
        """Store one raw layer for each file, with its path in ``annotation``."""
        layers = [
            {**self.add_blob(repository, data, media_type), "annotations": {annotation: path}}
            for path, data in files.items()
        ]
        config = self.add_blob(repository, b"{}", "application/vnd.oci.empty.v1+json")
        return self.add_manifest(repository, tag, {"config": config, "layers": layers})

    def restrict(self, repository: str, *users: str) -> None:
        """Make a repository private. It also holds for tokens that were given out before."""
        self.readers[repository] = set(users)

    def token(self, user: str, *repositories: str) -> str:
        """A token as the realm gives it to ``user``, or to anyone for ""."""
        token = f"token-{secrets.token_hex(12)}"
        self.tokens[token] = user, set(repositories)
        return token

    def bearer(self, user: str, *repositories: str) -> dict[str, str]:
        """The header of a caller who has logged in."""
        return {"Authorization": f"Bearer {self.token(user, *repositories)}"}

    def expire(self) -> None:
        """End all tokens and signed addresses."""
        self.tokens.clear()
        self.signed.clear()

    def hold(self, digest: str, at: int = 0) -> threading.Event:
        """Send no byte of a blob from offset ``at`` on, until the returned event is set."""
        self.holds[digest] = at, threading.Event()
        return self.holds[digest][1]

    def asked(self, method: str = "", part: str = "", site: str = "registry") -> list[Request]:
        """The requests to ``site`` with that method, and with ``part`` in their path."""
        return [
            one
            for one in list(self.requests)
            if one.site == site and method in ("", one.method) and part in one.path
        ]

    def close(self) -> None:
        """Stop listening and end all connections. It may be called twice."""
        self.down = True
        self.answering.set()
        for _, gate in list(self.holds.values()):
            gate.set()
        while self._sites:
            self._sites.popitem()[1].close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()


class _Site(ThreadingHTTPServer):
    """One port of a registry."""

    daemon_threads = False
    request_queue_size = 128

    def __init__(
        self, registry: Registry, name: str, address: str, tls: ssl.SSLContext | None
    ) -> None:
        super().__init__((address, 0), Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(
                self.socket, server_side=True, do_handshake_on_connect=False
            )
        self.registry, self.name = registry, name
        self.host = f"{address}:{self.server_address[1]}"
        self._connections: set[socket.socket] = set()
        self._thread = threading.Thread(target=self.serve_forever, args=(0.01,))
        self._thread.start()

    def process_request(self, request: Any, client_address: Any) -> None:
        self._connections.add(request)
        super().process_request(request, client_address)

    def shutdown_request(self, request: Any) -> None:
        self._connections.discard(request)
        super().shutdown_request(request)

    def close(self) -> None:
        self.shutdown()
        self._thread.join()
        for connection in list(self._connections):
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    """One connection."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: _Site

    def handle(self) -> None:
        with contextlib.suppress(OSError):  # the client has left
            super().handle()

    def do_GET(self) -> None:  # the name that the base class calls
        registry, url = self.server.registry, urlsplit(self.path)
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode("latin-1")
        headers = {name.lower(): value for name, value in self.headers.items()}
        query = parse_qs(f"{url.query}&{form}")
        request = Request(self.server.name, self.command, url.path, query, headers)
        registry.requests.append(request)
        registry.answering.wait()
        if registry.down:
            self.close_connection = True
        elif registry.status is not None:
            self.refuse(
                registry.status, "TOOMANYREQUESTS" if registry.status == 429 else "UNAVAILABLE"
            )
        elif not registry.answer_first(self, request):
            getattr(self, f"_{request.site}")(registry, request)

    do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    def reply(
        self, status: int, headers: Mapping[str, object] | None = None, body: bytes = b""
    ) -> None:
        """Send an answer. ``headers`` may promise another length than that of ``body``."""
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **(headers or {})}.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def refuse(self, status: int, code: str, headers: Mapping[str, str] | None = None) -> None:
        """Send an error in the format of the specification."""
        message = code.lower().replace("_", " ")
        self._json(status, {"errors": [{"code": code, "message": message}]}, headers)

    def _json(self, status: int, value: object, headers: Mapping[str, str] | None = None) -> None:
        usual = {
            "Content-Type": "application/json",
            "Docker-Distribution-API-Version": "registry/2.0",
        }
        self.reply(status, {**usual, **(headers or {})}, json.dumps(value).encode())

    def _realm(self, registry: Registry, request: Request) -> None:
        user: str | None = ""
        if request.method == "POST":  # OAuth 2, which containerd tries first
            (user,), (password,) = (request.query.get(k, [""]) for k in ("username", "password"))
            user = user if PASSWORDS.get(user) == password else None
        elif "authorization" in request.headers:
            user = _user_of(request)
        if user is None:
            self.refuse(401, "UNAUTHORIZED")
            return
        scopes = " ".join(request.query.get("scope", ()))
        token = registry.token(user, *re.findall(r"repository:(\S+):\S*pull", scopes))
        self._json(200, {"token": token, "access_token": token, "expires_in": registry.expires_in})

    def _storage(self, registry: Registry, request: Request) -> None:
        blob = registry.signed.get(request.query.get("signature", [""])[0])
        if blob is None or request.method != "GET" or "authorization" in request.headers:
            self.reply(403)
            return
        self._blob(registry, *blob)

    def _registry(self, registry: Registry, request: Request) -> None:
        route = _ROUTE.fullmatch(request.path)
        repository, kind, reference = route.groups() if route else ("", "", "")
        if challenge := _challenge(registry, request, repository):
            self.refuse(401, "UNAUTHORIZED", {"WWW-Authenticate": challenge})
        elif request.method not in ("GET", "HEAD"):
            self.refuse(405, "UNSUPPORTED")
        elif request.path == "/v2/":
            self._json(200, {})
        elif not any(name == repository for name, _ in [*registry.manifests, *registry.blobs]):
            self.refuse(404, "NAME_UNKNOWN")
        elif kind == "manifests":
            self._manifest(registry, repository, reference)
        elif kind == "tags":
            tags = [tag for name, tag in registry.manifests if name == repository]
            self._json(200, {"name": repository, "tags": sorted(t for t in tags if ":" not in t)})
        elif kind == "referrers":
            self._referrers(registry, repository, reference)
        elif (repository, reference) not in registry.blobs:
            self.refuse(404, "BLOB_UNKNOWN")
        elif registry.redirects and request.method == "GET":
            registry.signed[signature := secrets.token_hex(8)] = repository, reference
            self.reply(307, {"Location": f"{registry.storage}/{reference}?signature={signature}"})
        else:
            self._blob(registry, repository, reference)

    def _manifest(self, registry: Registry, repository: str, reference: str) -> None:
        image = registry.manifests.get((repository, reference))
        accepted = ",".join(self.headers.get_all("Accept", ()))
        # Like docker-registry, it hides a manifest whose type the client has not named.
        if image is None or image.media_type not in accepted:
            self.refuse(404, "MANIFEST_UNKNOWN")
            return
        if self.command == "GET":
            with registry.lock:
                registry.sent[image.digest] += len(image.manifest)
        headers = {"Content-Type": image.media_type, "Docker-Content-Digest": image.digest}
        self.reply(200, headers, _as_sent(registry, image.digest, image.manifest))

    def _referrers(self, registry: Registry, repository: str, digest: str) -> None:
        found = [
            {"mediaType": one.media_type, "digest": one.digest, "size": len(one.manifest)}
            for key, one in list(registry.manifests.items())
            if key == (repository, one.digest)
            and json.loads(one.manifest).get("subject", {}).get("digest") == digest
        ]
        index = {"schemaVersion": 2, "mediaType": INDEX, "manifests": found}
        self._json(200, index, {"Content-Type": INDEX})

    def _blob(self, registry: Registry, repository: str, digest: str) -> None:
        data = _as_sent(registry, digest, registry.blobs[repository, digest])
        start, end, status = 0, len(data), 200
        headers = {"Content-Type": "application/octet-stream", "ETag": f'"{digest}"'}
        if self.server.name == "registry":
            headers["Docker-Content-Digest"] = digest
        wanted = re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))
        if registry.ranges:
            headers["Accept-Ranges"] = "bytes"
        if registry.ranges and wanted:
            start, end, status = int(wanted[1]), min(int(wanted[2] or end) + 1, end), 206
            if start >= end:
                self.reply(416, {"Content-Range": f"bytes */{len(data)}"})
                return
            headers["Content-Range"] = f"bytes {start}-{end - 1}/{len(data)}"
        self.reply(status, {**headers, "Content-Length": end - start})
        if self.command == "GET":
            self._send(registry, digest, data, start, end)

    def _send(self, registry: Registry, digest: str, data: bytes, at: int, end: int) -> None:
        if registry.cut_after is not None and at + registry.cut_after < end:
            end, self.close_connection = at + registry.cut_after, True
        while at < end and not registry.down:
            stop = min(at + CHUNK, end)
            held_at, gate = registry.holds.get(digest, (end, None))
            if gate is not None and not gate.is_set():
                if at >= held_at:
                    gate.wait()
                    continue
                stop = min(stop, held_at)
            with registry.lock:  # first: a test looks as soon as its client has the bytes
                registry.sent[digest] += stop - at
            self.wfile.write(data[at:stop])
            at = stop
        self.close_connection = self.close_connection or at < end

    def log_message(self, format: str, *args: Any) -> None:
        """Quiet."""


def _as_sent(registry: Registry, digest: str, data: bytes) -> bytes:
    if digest not in registry.corrupt:
        return data
    middle = len(data) // 2
    return data[:middle] + bytes([data[middle] ^ 1]) + data[middle + 1 :]


def _user_of(request: Request) -> str | None:
    given = request.headers.get("authorization")
    return next((user for user in PASSWORDS if basic(user) == given), None)


def _challenge(registry: Registry, request: Request, repository: str) -> str:
    """The value of ``WWW-Authenticate`` that refuses the request, or "" if it may pass."""
    readers = registry.readers.get(repository)
    if registry.auth == "none":
        return ""
    if registry.auth == "basic":
        return "" if readers is None or _user_of(request) in readers else 'Basic realm="tests"'
    challenge = f'Bearer realm="{registry.realm}",service="{registry.host}"'
    if repository:
        challenge += f',scope="repository:{repository}:pull"'
    if (given := request.headers.get("authorization")) is None:
        return challenge
    if (token := registry.tokens.get(given.removeprefix("Bearer "))) is None:
        return challenge + ',error="invalid_token"'
    user, repositories = token
    allowed = repository in repositories and (readers is None or user in readers)
    return "" if allowed or not repository else challenge + ',error="insufficient_scope"'
