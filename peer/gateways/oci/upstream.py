"""Reads blobs from a registry, and translates its errors for the mirror's callers."""

from __future__ import annotations

from peer.fleet.store.room import NoRoom
from peer.gateways.oci.replies import Denied, QuotaSpent, Unlisted
from peer.gateways.pull_through.blob import Blob, Refusal, WrongBytes
from peer.gateways.pull_through.questions import Questions
from peer.origins.address import KeptAddress
from peer.origins.files import Origin, OriginRefused
from peer.origins.oci.client import Client
from peer.origins.oci.manifests import BadManifest
from peer.origins.session import NotAllowed
from tracker_raft.errors import P2PError, Unavailable


class RegistryUpstream:
    """A registry as the source of one blob for one caller
    (:class:`~peer.gateways.pull_through.blob.Upstream`)."""

    name = "the registry"

    def __init__(self, client: Client, questions: Questions) -> None:
        self._client, self._questions, self._address = client, questions, KeptAddress()

    def origin(self, blob: Blob) -> Origin:
        return self._client.blob(f"sha256:{blob.digest.hex()}", blob.size)

    def address(self, blob: Blob) -> KeptAddress:
        return self._address

    def is_silent(self) -> bool:
        return self._questions.is_silent()

    def refusal(self, error: P2PError) -> P2PError:
        return error if isinstance(error, NoRoom) else refusal_of(error)


def refusal_of(error: P2PError) -> P2PError:
    """Return a :class:`Refusal` if the registry has said no, else :class:`Unavailable`."""
    if isinstance(error, (Refusal, WrongBytes)):
        return error
    if isinstance(error, NotAllowed):
        return Unlisted(error.message, 403)
    if isinstance(error, BadManifest):
        return Refusal(error.message, 502)
    if getattr(error, "status", 0) == 429:
        return QuotaSpent(error.message, retry_after_s=error.retry_after_s)
    if not isinstance(error, OriginRefused) or error.is_redirected or not 400 <= error.status < 500:
        return Unavailable(error.message, retry_after_s=error.retry_after_s)
    text = f"the registry answers {error.status}; check the name of the image"
    if error.status not in (401, 403):
        return Refusal(text, error.status)
    denied = Denied(f"{text}, and your credentials for it", error.status)
    denied.challenge = error.headers.get("WWW-Authenticate", "")
    return denied
