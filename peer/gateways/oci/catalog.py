"""The catalog decides who may read what, and knows the tags and manifests of this host.

Rules
-----
* Rights belong to a repository, never to a digest. So every key begins with the repository.
* What the registry shows to an anonymous client is public. That answer counts for some seconds, and
  is kept on disk for when the registry fails. A refusal ends it, and a denial suspends all answers
  about the repository.
* A public manifest vouches for its blobs, so one question confirms them all.
* While the registry fails, a peer's copy shows that a manifest is public, unless this host was
  denied.
* For anything else, the registry is asked each time, with the caller's own credentials. Neither
  they nor the answer are kept.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from msgspec import Struct

from peer.gateways.oci.replies import Denied, QuotaSpent
from peer.gateways.oci.routes import BLOBS, MANIFESTS, Route
from peer.gateways.oci.shared_manifests import SharedManifests
from peer.gateways.oci.upstream import RegistryUpstream, refusal_of
from peer.gateways.pull_through.answers import Answers
from peer.gateways.pull_through.blob import Blob, Refusal
from peer.gateways.pull_through.files import BlobFiles
from peer.gateways.pull_through.questions import Questions, Recent
from peer.origins.oci.client import Client, Registries
from peer.origins.oci.manifests import BadManifest, Descriptor, Manifest
from peer.origins.oci.names import SCHEME, Repository, hash_of, is_digest
from peer.tasks import Scope
from tracker_raft.errors import P2PError, Unavailable
from tracker_raft.support.bounded import put_newest

FRESH_S: Final = 5.0
"""How long the registry's answer to an anonymous request is reused without asking again."""
PRIVATE_S: Final = 600.0
"""How long callers with credentials skip the anonymous attempt in a private repository."""
ANSWER_S: Final = 7.5
"""The time limit for all registry calls that one request causes, so that its caller has an answer
within 8 s."""
RECENT_MAX: Final = 4096
"""The most answers to anonymous requests that are cached in memory."""
MANIFESTS_MAX: Final = 4
"""The most manifests that are cached in memory. A client's parallel range requests share them."""
REGISTRIES_MAX: Final = 64
"""The most registries whose outages are remembered."""
LISTED_MAX: Final = 256
"""The most blobs of one public manifest that are recorded as public with it. A runtime mounts about
128 layers."""
_OWN_LOGIN: Final = "\n"
"""It stands for this host's login in a grant. No caller can send it as a header."""


class Grant(Struct, frozen=True):
    """The permission for one caller to read one manifest or blob, with the registry ``client`` that
    fetches it."""

    descriptor: Descriptor
    client: Client
    authorization: str
    """The caller's ``Authorization`` header, or the empty string if the object is public."""
    until_s: float
    """The deadline for answering the caller, on the clock of the scope."""


class _Listed(NamedTuple):
    """What a manifest says of a blob. ``public_in`` is its digest, if it was public."""

    size: int
    public_in: str


class Catalog:
    """Checks a caller's access at the registry, and caches tags and manifests. Any thread may use
    it. ``shared`` has the validated repository prefixes whose private layers hosts exchange.

    The methods raise :class:`Refusal`, and :class:`~tracker_raft.errors.Unavailable`.
    """

    def __init__(
        self,
        registries: Registries,
        answers: Answers,
        shared: Sequence[str],
        scope: Scope,
        files: BlobFiles,
    ) -> None:
        self._registries, self._answers, self._shared = registries, answers, shared
        self._scope, self._files, self._lock = scope, files, threading.Lock()
        self._recent = Recent(RECENT_MAX, scope.now_s)
        self._manifests = Recent(MANIFESTS_MAX, scope.now_s)
        self._questions: dict[str, Questions] = {}

    def find(self, route: Route, authorization: str, *, fresh: bool = False) -> Grant:
        """Check that the caller may read a manifest or blob, and return the grant. ``fresh``
        bypasses cached answers."""
        until_s, repository = self._scope.now_s() + ANSWER_S, route.repository
        private, is_refused = _key(repository, "private"), False
        if not (authorization and self._recent.recall(private, "")):
            try:
                row = self._public(route, until_s, fresh)
                client = self._registries.for_public(repository, authorization)
                return Grant(Descriptor(*row), client, "", until_s)
            except (Refusal, QuotaSpent) as error:
                if not authorization:
                    raise self._with_challenge(route, error) from None
                is_refused = isinstance(error, Refusal)
        client = self._registries.as_caller(repository, authorization)
        row = self._ask(
            client, route.path, authorization, partial(self._head, client, route), until_s
        )
        if is_refused and not self._answers.has(_key(repository, "open")):
            self._recent.keep(private, "", True, PRIVATE_S)
        return Grant(Descriptor(*row), client, authorization, until_s)

    def find_as_host(self, route: Route, client: Client, *, fresh: bool) -> Grant:
        """Find a placed manifest with this host's login. The answer is kept, but for no caller."""
        key = _key(route.repository, f"placed/{route.path}")

        def ask() -> list[Any]:
            self._answers.keep(key, row := self._head(client, route))
            return row

        row = self._questions_to(route.repository).answer(key, "", ask, fresh=fresh)
        return Grant(Descriptor(*row), client, _OWN_LOGIN, math.inf)

    def _with_challenge(self, route: Route, error: P2PError) -> P2PError:
        """Return what the registry says to a request without credentials. It refuses an anonymous
        token in other ways, and some hide a private repository behind a 404."""
        challenge = self._registries.first_challenge(route.repository)
        is_unknown = isinstance(error, Refusal) and error.status == 404 and not route.is_path_form
        may_hide = (
            is_unknown
            and route.kind == MANIFESTS
            and not self._answers.has(_key(route.repository, "open"))
        )
        if not challenge or not (may_hide or isinstance(error, Denied)):
            return error
        denied = Denied(error.message, 401)
        denied.challenge = challenge
        return denied

    def manifest(self, grant: Grant) -> Manifest:
        """Return the manifest of a grant, with the bytes that the registry sent."""
        client, digest = grant.client, grant.descriptor.digest
        key = _key(client.repository, f"bytes/{digest}")

        def fetch() -> Manifest:
            shared = None if grant.authorization else self._peers(client).get(grant.descriptor)
            return self._keep(client.repository, shared or client.manifest(digest))

        found: Manifest | None = self._manifests.recall(key, "") or self._kept(key, digest)
        if found is None:
            found = self._ask(client, f"bytes/{digest}", grant.authorization, fetch, grant.until_s)
        assert found is not None
        self._manifests.keep(key, "", found, FRESH_S)
        self._note_blobs(client.repository, found, is_public=not grant.authorization)
        return found

    def blob(self, client: Client, descriptor: Descriptor, *, is_private: bool) -> Blob:
        """Describe a blob for the pull-through cache to fetch. ``client`` must have proved that it
        may read the blob."""
        repository = client.repository
        return Blob(
            f"{SCHEME}{repository}",
            hash_of(descriptor.digest),
            descriptor.size,
            RegistryUpstream(client, self._questions_to(repository)),
            is_private=is_private,
            is_shared=is_private and any(map(repository.is_below, self._shared)),
        )

    def listing(
        self, route: Route, query: str, authorization: str
    ) -> tuple[bytes, Mapping[str, str]]:
        """Ask the registry for a list of tags or referrers as this caller, and return its body and
        headers."""
        path, until_s = route.path + query, self._scope.now_s() + ANSWER_S
        if authorization:
            client = self._registries.as_caller(route.repository, authorization)
        else:
            client = self._registries.anonymous(route.repository)
        body, said = self._ask(client, path, authorization, partial(client.listing, path), until_s)
        return body, said

    def _peers(self, client: Client) -> SharedManifests:
        return SharedManifests(self._files, client, self._questions_to(client.repository))

    def _keep(self, repository: Repository, found: Manifest) -> Manifest:
        row = [found.media_type, found.body.decode("latin-1")]
        self._answers.keep(_key(repository, f"bytes/{found.digest}"), row)
        return found

    def _public(self, route: Route, until_s: float, fresh: bool) -> Any:
        """Return the media type, digest and size of what an anonymous client may read."""
        repository, client = route.repository, self._registries.anonymous(route.repository)
        listed = self._recent.recall(_key(repository, f"listed/{route.path}"), "")
        if listed and listed.public_in:
            try:
                self._anonymous(
                    client, Route(repository, MANIFESTS, listed.public_in), until_s, fresh
                )
                return ["", route.reference, listed.size]
            except Refusal as error:
                if error.status != 404:
                    raise
        try:
            return self._anonymous(client, route, until_s, fresh)
        except Unavailable:
            is_pinned = route.kind == MANIFESTS and is_digest(route.reference)
            may_share = is_pinned and not self._answers.has(_key(repository, "denied"))
            if not may_share or (found := self._peers(client).offered(route.reference)) is None:
                raise
        self._keep(repository, found)
        self._answers.keep(_key(repository, "open"), True)
        self._note(repository, route.path, row := [found.media_type, found.digest, len(found.body)])
        return row

    def _head(self, client: Client, route: Route) -> list[Any]:
        if route.kind == BLOBS:
            listed = self._recent.recall(_key(route.repository, f"listed/{route.path}"), "")
            return ["", route.reference, client.blob_size(route.reference, listed and listed.size)]
        found = client.head_manifest(route.reference)
        return [found.media_type, found.digest, found.size]

    def _anonymous(self, client: Client, route: Route, until_s: float, fresh: bool) -> Any:
        repository, answers = route.repository, self._answers
        key, opened = _key(repository, route.path), _key(repository, "open")

        def ask() -> list[Any]:
            try:
                row = self._head(client, route)
            except P2PError as error:
                if isinstance(refusal := refusal_of(error), Denied):
                    answers.forget(opened)
                    if route.kind == MANIFESTS:
                        self._recent.keep(_key(repository, "denied"), "", error, FRESH_S)
                if isinstance(refusal, Denied) or (
                    isinstance(refusal, Refusal) and answers.has(key)
                ):
                    answers.keep(_key(repository, "denied"), True)
                raise
            answers.keep(opened, True)
            answers.forget(_key(repository, "denied"))
            self._recent.keep(_key(repository, "private"), "", False, 0)
            for path in {route.path, f"{route.kind}/{row[1]}"}:  # a tag also vouches for its digest
                self._note(repository, path, row)
            return row

        fresh = fresh or not answers.has(opened)
        if denied := self._recent.recall(_key(repository, "denied"), ""):
            raise refusal_of(denied)
        if not fresh and (row := self._recent.recall(key, "")):
            return row
        questions = self._questions_to(repository)
        return questions.answer(key, "", ask, fresh=fresh, until_s=until_s)

    def _ask(
        self, client: Client, path: str, authorization: str, ask: Callable[[], Any], until_s: float
    ) -> Any:
        """Run the registry request ``ask``, and return its result. No cached answer may replace
        it."""
        key = _key(client.repository, f"now/{path}")
        questions = self._questions_to(client.repository)
        return questions.answer(key, authorization, ask, fresh=True, until_s=until_s)

    def _note(self, repository: Repository, path: str, row: list[Any]) -> None:
        self._answers.keep(_key(repository, path), row)
        self._recent.keep(_key(repository, path), "", row, FRESH_S)

    def _note_blobs(self, repository: Repository, manifest: Manifest, *, is_public: bool) -> None:
        """Record that the blobs of a public manifest are public too. That saves a request for each,
        and lets peers supply them during an outage. Of a private or unconfirmed manifest, only the
        sizes are noted."""
        confirmed = self._recent.recall(_key(repository, f"{MANIFESTS}/{manifest.digest}"), "")
        public_in = manifest.digest if is_public else ""
        with suppress(BadManifest):  # the mirror serves formats that it cannot read
            for one in manifest.blobs()[:LISTED_MAX]:
                path, listed = f"{BLOBS}/{one.digest}", _Listed(one.size, public_in)
                self._recent.keep(_key(repository, f"listed/{path}"), "", listed, math.inf)
                if public_in and confirmed:
                    self._note(repository, path, ["", one.digest, one.size])

    def _kept(self, key: str, digest: str) -> Manifest | None:
        with suppress(AttributeError, TypeError, ValueError):  # unknown, or damaged on the disk
            media_type, text = self._answers.recall(key)
            found = Manifest(media_type, text.encode("latin-1"))
            return found if found.digest == digest else None
        return None

    def _questions_to(self, repository: Repository) -> Questions:
        """Return the object that runs requests to the repository's registry. Each registry has its
        own, so that outages are tracked separately."""
        name = repository.registry
        with self._lock:
            found = self._questions.get(name)
            found = found or Questions(name, name, self._answers, self._scope, refusal_of)
            put_newest(self._questions, name, found, REGISTRIES_MAX)
        return found


def _key(repository: Repository, path: str) -> str:
    return f"{SCHEME}{repository} {path}"
