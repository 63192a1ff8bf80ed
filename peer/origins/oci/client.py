"""The client of OCI registries reads manifests and blobs, and gets the tokens for that.

Others choose the registry, so the rules for origins hold: unless the setting ``origins`` lists a
repository, its registry, realm and redirects must be at public addresses, and get no login of this
user. Tokens stay in memory.
"""

from __future__ import annotations

import math
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import Final
from urllib.parse import urlencode

from urllib3 import BaseHTTPResponse as Reply

from peer.origins.address import KeptAddress
from peer.origins.files import (
    Interrupted,
    OriginError,
    OriginFile,
    OriginRefused,
    how_to_allow,
)
from peer.origins.http import HttpOrigin
from peer.origins.oci.challenges import challenges_in, realm_of, token_in, token_query
from peer.origins.oci.logins import REFRESH, own_login
from peer.origins.oci.manifests import (
    MANIFEST_BYTES_MAX,
    MEDIA_TYPES,
    BadManifest,
    Descriptor,
    Manifest,
)
from peer.origins.oci.names import (
    PLAIN_SCHEME,
    SCHEME,
    Image,
    Repository,
    check_digest,
    check_reference,
    hash_of,
    is_digest,
    listed_scheme,
)
from peer.origins.replies import extent_of
from peer.origins.session import NotAllowed, Session, chunks_of, is_same_server
from tracker_raft.support.bounded import put_newest

TOKENS_MAX: Final = 256
TOKEN_REPLY_BYTES_MAX: Final = 64 * 1024
TOKEN_MARGIN_S: Final = 10.0
"""The time before its expiry from which a token is no longer used."""
PAUSE_MAX_S: Final = 10.0
"""The longest pause that a mirror makes within a layer. After that, its caller must fall back."""
INDEX_DEPTH_MAX: Final = 4
_CHALLENGE: Final = "challenge"
_ACCEPT: Final = {"Accept": ", ".join((*MEDIA_TYPES, "*/*"))}
_MEDIA_TYPE: Final = re.compile(r"[\w!#$&^.+-]{1,127}/[\w!#$&^.+-]{1,127}", re.ASCII)


class Registries:
    """Makes registry clients that share connections and tokens, until :meth:`close`. ``allowed`` is
    the setting ``origins``. Any thread may use it."""

    def __init__(self, allowed: Sequence[str]) -> None:
        self._allowed = tuple(allowed)
        self._listed, self._guarded = Session(guarded=False), Session(guarded=True)
        self._tokens = _Tokens()

    def anonymous(self, repository: Repository) -> Client:
        """Return a client without a login, which reads what everybody may read."""
        return self._client(repository, self._tokens)

    def for_public(self, repository: Repository, authorization: str) -> Client:
        """Return a client for what is known to be public. When the anonymous quota ends, it uses a
        caller's ``authorization``, and then the login of this user."""

        def others() -> Iterator[Client]:
            if authorization:
                yield self.as_caller(repository, authorization)
            if (own := self.as_host(repository)).has_login:
                yield own

        client = self.anonymous(repository)
        client.others = others
        return client

    def first_challenge(self, repository: Repository) -> str:
        """Return how the registry last challenged a request without credentials, or ""."""
        return self._tokens.get(repository, _CHALLENGE)

    def as_caller(self, repository: Repository, authorization: str) -> Client:
        """Return a client that sends a caller's ``Authorization`` header as it is, and nothing
        else."""
        return self._client(repository, None, authorization)

    def as_host(self, repository: Repository) -> Client:
        """Return a client with the login of this user, if there is one and the repository is
        listed."""
        login = own_login(repository) if listed_scheme(repository, self._allowed) else ""
        if not login:
            return self.anonymous(repository)
        is_token = login.startswith("Bearer ")
        client = self._client(repository, None if is_token else self._tokens, login)
        client.present_login = lambda: own_login(repository)
        return client

    def close(self) -> None:
        """Close the idle connections."""
        self._listed.close()
        self._guarded.close()

    def _client(self, repository: Repository, tokens: _Tokens | None, login: str = "") -> Client:
        scheme = listed_scheme(repository, self._allowed)
        session = self._listed if scheme else self._guarded
        return Client(repository, scheme or "https", session, tokens, login, bool(scheme))


class Client:
    """A client reads one repository with the rights of one party. Any thread may use it.

    With ``tokens`` it answers challenges, and without them it sends ``login`` as it is. Methods
    raise :class:`Interrupted` if a later attempt may work, and else an :class:`OriginError`:
    :class:`NotAllowed`, :class:`BadManifest`, or :class:`OriginRefused`, whose headers have the
    challenge of the registry after a 401.
    """

    def __init__(
        self,
        repository: Repository,
        scheme: str,
        session: Session,
        tokens: _Tokens | None,
        login: str,
        is_listed: bool = False,
    ) -> None:
        self.repository, self.session = repository, session
        self.url = f"{scheme}://{repository.server}/v2/{repository.name}"
        self._tokens, self._login, self._is_listed = tokens, login, is_listed
        self.has_login = bool(login)
        self.others: Callable[[], Iterable[Client]] = tuple
        """It gives the clients to try after the status 429."""
        self.present_login: Callable[[], str] = str
        """It gives the login again after a refusal, because a helper's password ends."""

    def head_manifest(self, reference: str) -> Descriptor:
        """Return the descriptor of the manifest that a tag or digest names now. Docker Hub counts
        no pull for this."""
        url = f"{self.url}/manifests/{check_reference(reference)}"
        with self.request(url, _ACCEPT, method="HEAD", accept=[400, 405, 501]) as reply:
            digest, size = reply.headers.get("Docker-Content-Digest", ""), _length_of(reply)
        size = size if reply.status < 400 else 0
        if not size or not is_digest(digest) or (is_digest(reference) and digest != reference):
            return self.manifest(reference).descriptor  # old registries omit the headers
        if size > MANIFEST_BYTES_MAX:
            raise _too_large(url, MANIFEST_BYTES_MAX, BadManifest)
        return Descriptor(_media_type_of(reply), digest, size)

    def manifest(self, reference: str) -> Manifest:
        """Fetch the manifest or index that ``reference`` names, and check it against its digest."""
        url = f"{self.url}/manifests/{check_reference(reference)}"
        with self.request(url, _ACCEPT) as reply:
            body = _body_of(url, reply, MANIFEST_BYTES_MAX, BadManifest)
        found = Manifest(_media_type_of(reply), body)
        named = reference if is_digest(reference) else reply.headers.get("Docker-Content-Digest")
        if named and is_digest(named) and named != found.digest:
            raise BadManifest(
                f"{url} sends a manifest with the digest {found.digest}, not {named}; not used. "
                f"Push the image again"
            )
        return found

    def resolve(self, reference: str, platform: str) -> Manifest:
        """Return the manifest that ``reference`` names, or the one for ``platform`` in its
        index."""
        image = Image(self.repository, reference)
        for _ in range(INDEX_DEPTH_MAX + 1):
            found = self.manifest(reference)
            if not found.is_index:
                return found
            reference = found.choose(platform).digest
        raise BadManifest(
            f"{image.url} nests more than {INDEX_DEPTH_MAX} indexes; not read. Name one of its "
            f"manifests by its digest"
        )

    def blob_size(self, digest: str, listed: int | None = None) -> int:
        """Ask for the size of a blob. An answer shows that this client may read it in this
        repository. ``listed`` is its size in a manifest, for a registry that states none."""
        url = f"{self.url}/blobs/{check_digest(digest)}"
        # Runtimes send no HEAD for a blob, so registries refuse it in many ways.
        with suppress(OriginRefused), self.request(url, method="HEAD", accept=[500]) as reply:
            if reply.status == 200 and (size := _length_of(reply) or listed):
                return size
        with self.request(url, {"Range": "bytes=0-0"}, accept=[416]) as reply:
            if reply.status == 200 and not _length_of(reply) and not listed:
                return sum(map(len, chunks_of(url, reply)))
            return (
                0
                if reply.status == 416
                else extent_of(url, reply.status, reply.headers, listed).size
            )

    def blob(self, digest: str, size: int) -> BlobOrigin:
        """Return an origin from which to read a blob. The caller must check the digest."""
        return BlobOrigin(self, digest, size)

    def listing(self, path: str) -> tuple[bytes, Mapping[str, str]]:
        """Return the body and headers of ``tags/list`` or ``referrers/DIGEST``, with any query."""
        url = f"{self.url}/{path}"
        with self.request(url) as reply:
            return _body_of(url, reply, MANIFEST_BYTES_MAX), reply.headers

    @contextmanager
    def request(
        self,
        url: str,
        headers: Mapping[str, str] | None = None,
        *,
        method: str = "GET",
        accept: Sequence[int] = (),
    ) -> Iterator[Reply]:
        """Send a request as :meth:`Session.request` does, and answer the registry's challenge if
        there is one. Only the server of the registry gets credentials."""
        asked = url, headers, method, accept
        with self._explained(url), ExitStack() as ends:
            try:
                reply = self._logged_in(lambda: self._send(ends, *asked))
            except Interrupted as error:
                for other in self.others() if error.status == 429 else ():
                    with suppress(OriginError, Interrupted):
                        reply = other._send(ends, *asked)
                        break
                else:
                    raise
            yield reply

    def _logged_in(self, send: Callable[[], Reply]) -> Reply:
        used = self._login
        try:
            return send()
        except OriginRefused as error:
            if error.status not in (401, 403) or error.is_redirected:
                raise
            if (login := self.present_login()) in ("", used):
                raise
        self._login = login
        return send()

    def _send(
        self,
        ends: ExitStack,
        url: str,
        headers: Mapping[str, str] | None,
        method: str,
        accept: Sequence[int],
    ) -> Reply:
        def send(url: str, value: str) -> Reply:
            ends.close()
            credentials = {"Authorization": value} if value else None
            return ends.enter_context(
                self.session.request(
                    url, headers, credentials=credentials, method=method, accept=[401, *accept]
                )
            )

        tokens, repository = self._tokens, self.repository
        sent = self._login if tokens is None else tokens.get(repository, self._login)
        reply = send(url, sent if is_same_server(self.url, url) else "")
        if reply.status == 401 and tokens is not None and is_same_server(self.url, reply.url or ""):
            challenge = reply.headers.get("WWW-Authenticate", "")
            if not sent:
                tokens.put(repository, _CHALLENGE, challenge, math.inf)
            ends.close()
            # Harbor answers an expired token with another challenge than the first.
            first = (
                "" if "bearer" in challenges_in(challenge) else tokens.get(repository, _CHALLENGE)
            )
            answer, life_s = self._answer(first or challenge, self._login)
            tokens.put(repository, self._login, answer, life_s - TOKEN_MARGIN_S)
            reply = send(reply.url or url, answer) if answer else reply
        if reply.status == 401 and not is_same_server(self.url, at := reply.url or ""):
            # Another registry gets an anonymous token, because no login may go elsewhere.
            answer, _ = self._answer(reply.headers.get("WWW-Authenticate", ""), "")
            if not answer or (reply := send(at, answer)).status == 401:
                raise OriginRefused("", 403)
        if reply.status == 401:
            raise OriginRefused("", 401, reply.headers)
        return reply

    def _answer(self, header: str, login: str) -> tuple[str, float]:
        """Return the ``Authorization`` value that meets a challenge, or "", and how long it
        lasts."""
        challenges = challenges_in(header)
        if "bearer" in challenges:
            return self._token(challenges["bearer"], login)
        return login if "basic" in challenges and not login.startswith(REFRESH) else "", math.inf

    def _token(self, challenge: Mapping[str, str], login: str) -> tuple[str, float]:
        realm = realm_of(challenge, self.repository.registry, is_plain=self.url.startswith("http:"))
        query = token_query(challenge, self.repository.name)
        if login.startswith(REFRESH):
            grant = {"grant_type": "refresh_token", "refresh_token": login.removeprefix(REFRESH)}
            form = f"{query}&client_id=p2p-cluster&{urlencode(grant)}".encode()
            kind = {"Content-Type": "application/x-www-form-urlencoded"}
            # A redirect would take the secret along.
            asked = self.session.request(
                realm, kind, method="POST", body=form, accept=range(300, 400)
            )
        else:
            url = f"{realm}{'&' if '?' in realm else '?'}{query}"
            asked = self.session.request(
                url, credentials={"Authorization": login} if login else None
            )
        try:
            with asked as reply:
                body = _body_of(realm, reply, TOKEN_REPLY_BYTES_MAX)
        except OriginRefused as error:
            if not error.status:
                raise
            if error.status not in (400, 401, 403, 404):
                raise Interrupted(f"{realm} answers {error.status}") from None
            return "", 0  # some realms refuse a token for a private or unknown repository
        token, life_s = token_in(body, realm)
        return f"Bearer {token}", life_s

    @contextmanager
    def _explained(self, url: str) -> Iterator[None]:
        """Reword errors so that their advice suits a registry, instead of a file on the web."""
        registry = self.repository.registry
        entry, plain = f"{SCHEME}{registry}/", f"{PLAIN_SCHEME}{registry}/"
        try:
            yield
        except NotAllowed:
            raise NotAllowed(
                f"{SCHEME}{self.repository} leads to an address that is not public, and is not "
                "among the allowed origins; nothing was read. "
                + how_to_allow(entry, f"; without TLS, {plain!r}")
            ) from None
        except Interrupted as error:
            if not re.search("WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE", error.message):
                raise
            raise OriginError(
                f"{registry} does not answer with TLS; nothing was read. If it has none: origins = "
                f"[{plain!r}] in p2p.toml, or P2P_ORIGINS"
            ) from None
        except OriginRefused as error:
            if not error.status:
                raise
            cure = "Check the name of the image"
            if error.status in (401, 403):
                cure += ". If it is private, use 'docker login' as the user who reads it"
                cure += "" if self._is_listed else f", and list {entry!r} in origins"
            text = f"{url.partition('?')[0]} answers {error.status}. {cure}"
            refusal = OriginRefused(text, error.status, error.headers)
            refusal.is_redirected = error.is_redirected and "/blobs/" in url
            raise refusal from None


class BlobOrigin(HttpOrigin):
    """The origin of one blob. Readers may share it. Each request takes a valid token, or goes to
    the signed address that an earlier one was sent to."""

    def __init__(self, client: Client, digest: str, size: int) -> None:
        self.url = f"{client.url}/blobs/{digest}"
        self.file = OriginFile("", size, "", sha256=hash_of(digest), address=KeptAddress())
        self._client = client
        super().__init__(self.url, client.session)

    def describe(self) -> Sequence[OriginFile]:
        return [self.file]

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        try:
            yield from super().read(replace(file, sha256=self.file.sha256), start, end)
        except Interrupted as error:
            if file.place or (error.retry_after_s or 0) <= PAUSE_MAX_S:  # an artifact can wait
                raise
            spent = OriginRefused(error.message, error.status)
            spent.retry_after_s = error.retry_after_s
            raise spent from None

    def close(self) -> None:
        """Do nothing, because the connections belong to :class:`Registries`."""

    def _get(
        self, start: int, end: int, address: KeptAddress | None = None
    ) -> AbstractContextManager[Reply]:
        def send(url: str) -> AbstractContextManager[Reply]:
            part = {} if end - start == self.file.size else {"Range": f"bytes={start}-{end - 1}"}
            part = address.ranged(url == self.url, part) if address else part
            return self._client.request(url, part, accept=[416])

        return send(self.url) if address is None else address.request(self.url, send)


class _Tokens:
    """A cache of the latest ``Authorization`` values, by repository and login. Any thread may use
    it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: dict[tuple[Repository, str], tuple[str, float]] = {}

    def get(self, repository: Repository, login: str) -> str:
        with self._lock:
            answer, end_s = self._kept.get((repository, login), ("", 0.0))
        return answer if time.monotonic() < end_s else ""

    def put(self, repository: Repository, login: str, answer: str, life_s: float) -> None:
        with self._lock:
            kept = answer, time.monotonic() + life_s
            put_newest(self._kept, (repository, login), kept, TOKENS_MAX)


def _length_of(reply: Reply) -> int:
    """Return the ``Content-Length`` of a reply, or 0 if it has none."""
    text = reply.headers.get("Content-Length", "").strip()
    return int(text) if re.fullmatch("[0-9]{1,18}", text) else 0


def _media_type_of(reply: Reply) -> str:
    text = reply.headers.get("Content-Type", "").partition(";")[0].strip()
    return text if _MEDIA_TYPE.fullmatch(text) else "application/octet-stream"


def _body_of(url: str, reply: Reply, limit: int, kind: type[OriginError] = OriginError) -> bytes:
    if _length_of(reply) > limit:
        raise _too_large(url, limit, kind)
    body = bytearray()
    for chunk in chunks_of(url, reply):
        body += chunk
        if len(body) > limit:
            raise _too_large(url, limit, kind)
    return bytes(body)


def _too_large(url: str, limit: int, kind: type[OriginError]) -> OriginError:
    return kind(f"{url} answers with over {limit} bytes; not read. Check that it is a registry")
