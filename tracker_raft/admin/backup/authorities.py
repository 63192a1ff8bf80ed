"""Saves the authorities of a cluster in a file, so that its certificates outlast a restore.

The file is JSON: the private keys and certificates of both authorities, the hashes of earlier ones,
the addresses of the trackers, and whose signatures hosts accept. For a cluster of ``up`` it has the
operator's key too.

Rules
-----
* The keys are read from the directory of a tracker. No request and no backup has them.
* The file has mode 0600 from its first byte, and gets its name when it is complete.
* A restore uses the file only if the backup shows that both are of one cluster, and that the
  authorities were not replaced before the backup.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from msgspec import Struct

from tracker_raft.cluster.state import Layout, NodePlace
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Conflict, Damaged, LocalError, NotFound, Unsupported
from tracker_raft.identity import authority, credentials, own_clusters, signer_trust
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import Issuer
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.secret import ClusterSecret, read_secret
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.backup_format import MAGIC, BackupHead
from tracker_raft.protocol.signatures import Signature
from tracker_raft.support.arguments import checked
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.own_files import write_whole

KIND: Final = "p2p-cluster authorities"
FORMAT: Final = 1
BYTES_MAX: Final = 1024 * 1024
SAVE: Final = "'p2p-cluster save-authorities'"
WITHOUT: Final = "or restore without --authorities, after which every user joins again"


class SavedAuthorities(Struct, frozen=True):
    """A cluster's certificate authorities with their private keys, as ``save-authorities`` writes
    them for a restore."""

    made: str
    """The time at which the authorities were saved, in ISO 8601 and UTC."""
    issuer: Issuer
    """The issuer of certificates, with both authorities. It accepts no earlier ones, because a
    restore ends a replacement that was under way."""
    former: tuple[bytes, ...]
    """Hashes of the earlier authorities of the trackers, the oldest first."""
    witness: str
    """The key id of the tracker that the authorities were saved from. It matches them to backups of
    older releases, which name no authority."""
    trackers: tuple[Address, ...]
    """Where clients look for the trackers."""
    trust: SignerTrust
    """The setting for whose signatures hosts accept, which join lines carry."""
    places: tuple[NodePlace, ...] = ()
    """The ids and addresses of the trackers, if the command ``up`` started the cluster."""
    operator: tuple[str, bytes] | None = None
    """The name and the private key of the operator, if the command ``up`` started the cluster."""

    @property
    def clusters(self) -> tuple[bytes, ...]:
        """The ids that the cluster has had: the hash of the trackers' present authority, then those
        of the earlier ones."""
        return self.issuer.trackers.id, *self.former

    def admit_tracker(self, data_dir: Path, node: str) -> None:
        """Make the credentials of a tracker, with a new key. Raises :class:`LocalError`."""
        self._admit(data_dir, node, AccessRole.TRACKER, None)

    def admit_operator(self, data_dir: Path) -> None:
        """Make the operator's credentials for a cluster that ``up`` starts, with the saved key if
        there is one."""
        name, key = self.operator or (own_clusters.own_name(), None)
        self._admit(data_dir, name, AccessRole.OPERATOR, key)

    def _admit(self, data_dir: Path, name: str, role: AccessRole, key: bytes | None) -> None:
        more = {credentials.FORMER: credentials.former_file(one.hex() for one in self.former)}
        more[signer_trust.FILE_NAME] = self.trust.file
        self.issuer.admit(data_dir / credentials.DIRECTORY, name, role, key=key, more=more)

    def __repr__(self) -> str:
        """Show no secret, which a traceback with local variables would print."""
        return f"<SavedAuthorities of {self.made}>"


# -- saving ---------------------------------------------------------------------------------------


def save_authorities(data_dir: Path, path: Path, *, overwrite: bool = False) -> SavedAuthorities:
    """Write the authorities of the tracker, or the cluster of ``up``, in ``data_dir`` to ``path``.

    No tracker has to run. Raises :class:`NotFound` if there are none, :class:`Damaged`, and
    :class:`LocalError` if ``path`` exists (unless ``overwrite``) or cannot be written.
    """
    saved = authorities_in(data_dir)
    write_authorities(saved, path, overwrite=overwrite)
    return saved


def write_authorities(saved: SavedAuthorities, path: Path, *, overwrite: bool) -> None:
    """Write the saved authorities to ``path``. Raises :class:`LocalError`."""
    if path.is_symlink() or (path.exists() and not path.is_file()):
        raise LocalError(f"{path} is not a regular file and is never replaced; nothing was done")
    try:
        if overwrite:
            write_whole(path, packed(saved))
        else:
            _write_new(path, packed(saved))
        fs.sync_directory(path.parent)
    except FileExistsError:
        raise LocalError(
            f"{path} exists already; nothing was done. Choose another name, or replace it with "
            f"--force"
        ) from None
    except OSError as error:
        raise LocalError(f"{path} cannot be written: {error.strerror or error}") from error


def _write_new(path: Path, content: bytes) -> None:
    """Write completely or not at all, and replace nothing. Raises ``OSError``."""
    beside = path.with_name(f".{path.name}.{os.urandom(4).hex()}.part")
    write_whole(beside, content)
    try:
        try:
            path.hardlink_to(beside)
        except OSError:  # it exists, or the file system has no hard links
            path.touch(mode=0o600, exist_ok=False)
            fs.replace(beside, path)
    finally:
        beside.unlink(missing_ok=True)


def authorities_in(data_dir: Path) -> SavedAuthorities:
    """Read the certificate authorities from the data directory of a tracker, or of a cluster that
    ``up`` started. Raises as :func:`save_authorities`."""
    layout = Layout.load(data_dir)
    place = own_clusters.tracker_of(data_dir) if layout else data_dir / credentials.DIRECTORY
    own = None if place is None else Credentials.found(place)
    if own is None or own.principal.role is not AccessRole.TRACKER:
        raise NotFound(
            f"{data_dir} has no authorities; nothing was done. Run this on a tracker's machine, "
            f"as its user, with its --data-dir. A cluster without identity needs none"
        )
    found = Issuer.load(own.directory)
    operator = own_clusters.operator_of(data_dir) if layout else None
    return SavedAuthorities(
        made=datetime.now(UTC).isoformat(timespec="seconds"),
        issuer=Issuer.of(found.trackers, found.clients),
        former=tuple(one for one in own.clusters if one != found.trackers.id),
        witness=own.principal.key,
        trackers=tuple(one.endpoint for one in layout.nodes) if layout else own.trackers(),
        trust=own.signer_trust,
        places=layout.nodes if layout else (),
        operator=None if operator is None else _name_and_key(operator),
    )


@checked
def secret_of(data_dir: str | os.PathLike[str]) -> str:
    """Return the present secret of a cluster with identity, however it was founded.

    After ``rotate-ca``, a tracker with an empty directory needs it. Whoever has it can act as any
    member of the cluster.

    Args:
        data_dir: The directory of one of its trackers, which need not be running.

    Returns:
        One line of text, as from :func:`new_secret`.

    Raises:
        NotFound: The directory is not that of a tracker with identity.

    Example:
        >>> with Cluster.up(1) as cluster:
        ...     secret = secret_of(cluster.data_dir)
    """
    saved = authorities_in(Path(data_dir).expanduser().absolute())
    return ClusterSecret(saved.issuer, saved.former, saved.trust).text()


def _name_and_key(own: Credentials) -> tuple[str, bytes]:
    return own.principal.name, credentials.read(own.directory / credentials.KEY)


def packed(saved: SavedAuthorities) -> bytes:
    """Encode the saved authorities as the JSON of their file."""
    value: dict[str, Any] = {
        "kind": KIND,
        "format": FORMAT,
        "made": saved.made,
        "files": {name: pem.decode() for name, pem in saved.issuer.files().items()},
        "former": [one.hex() for one in saved.former],
        "witness": saved.witness,
        "trackers": [*map(str, saved.trackers)],
        "trust": saved.trust.value,
        "places": [[str(one.endpoint), str(one.raft)] for one in saved.places],
    }
    if saved.operator is not None:
        value["operator"] = {"name": saved.operator[0], "key": saved.operator[1].decode()}
    return json.dumps(value, indent=2).encode() + b"\n"


# -- reading --------------------------------------------------------------------------------------


def read_authorities(path: Path) -> SavedAuthorities:
    """Read a file of saved authorities, or one with the cluster's secret. Raises :class:`Damaged`,
    :class:`Unsupported` or :class:`LocalError`."""
    try:
        with path.open("rb") as file:
            data, written_s = file.read(BYTES_MAX), stats.status(file.fileno()).st_mtime
    except OSError as error:
        raise LocalError(f"{path} cannot be read: {error.strerror or error}") from error
    with suppress(BadRequest):
        secret = read_secret(data)
        made = datetime.fromtimestamp(written_s, UTC).isoformat(timespec="seconds")
        return SavedAuthorities(made, secret.issuer, secret.former, "", (), secret.trust)
    try:
        value = json.loads(data)
        if value["kind"] != KIND:
            raise ValueError("another kind of file")
        if value["format"] == FORMAT:
            return _parsed(value)
    except (
        ValueError,
        LookupError,
        TypeError,
        AttributeError,
        RecursionError,
        BadRequest,
        Damaged,
    ):
        # Without the cause, which could quote a private key.
        what = "a backup" if data.startswith(MAGIC) else "damaged or another file"
        raise Damaged(f"{path} is {what}, expected a file of {SAVE}; nothing was done") from None
    raise Unsupported(f"{path} was saved by a newer release; nothing was done. Restore with that")


def _parsed(value: Mapping[str, Any]) -> SavedAuthorities:
    issuer = Issuer.parse({name: pem.encode() for name, pem in value["files"].items()})
    operator = None
    if "operator" in value:
        operator = value["operator"]["name"], value["operator"]["key"].encode()
        issuer.issue(authority.request_for(operator[1]), AccessRole.OPERATOR, operator[0])  # a test
    return SavedAuthorities(
        made=datetime.fromisoformat(value["made"]).isoformat(),
        issuer=Issuer.of(issuer.trackers, issuer.clients),
        former=tuple(map(bytes.fromhex, value["former"])),
        witness=str(value["witness"]),
        trackers=tuple(map(Address.parse, value["trackers"])),
        trust=SignerTrust.parse(value["trust"]),
        places=tuple(
            NodePlace(f"n{number}", Address.parse(endpoint), Address.parse(raft))
            for number, (endpoint, raft) in enumerate(value["places"], 1)
        ),
        operator=operator,
    )


def require_matching(saved: SavedAuthorities, head: BackupHead, machine: TrackerMachine) -> None:
    """Raise :class:`Conflict` unless ``saved`` are the authorities of this backup, or their
    successors. Pure."""
    last = machine.rollover.last
    if last is not None and last.trackers in saved.clusters:
        return
    is_named = head.authority in {one.hex() for one in saved.clusters}
    is_related = is_named or _has_traces(machine, saved)
    # Until new authorities issue certificates, hosts know only the present ones.
    if last is not None and (last.issued_ms or last.urgent):
        cause = "from before a 'rotate-ca'" + ("" if is_related else ", or of another cluster")
        raise Conflict(
            f"the authorities saved {saved.made} are {cause}: the backup has newer ones "
            f"({last.trackers.hex()[:16]}); nothing was done. Use a file saved after the last "
            f"'rotate-ca'; {SAVE} makes one from the directory of any tracker, even a stopped "
            f"one. Or restore without --authorities, after which every user joins again"
        )
    if is_named or (is_related and not head.authority):
        return
    cause = (
        f"are of another cluster than the backup ({head.authority[:16]}), or from before a "
        f"'rotate-ca'"
        if head.authority
        else "are unknown to the backup, which is of another cluster or of one without identity"
    )
    raise Conflict(
        f"the authorities saved {saved.made} ({saved.clusters[0].hex()[:16]}) {cause}; nothing was "
        f"done. Use a file that {SAVE} made from a tracker of cluster {head.cluster}, {WITHOUT}"
    )


def _has_traces(machine: TrackerMachine, saved: SavedAuthorities) -> bool:
    """Whether the state knows the tracker that had these authorities, or a signature for them."""
    return machine.owner_of(saved.witness) is not None or any(
        cluster.startswith(signed) for signed in _signed_for(machine) for cluster in saved.clusters
    )


def _signed_for(machine: TrackerMachine) -> Iterable[bytes]:
    """The beginnings of the ids of the clusters for which versions are signed."""
    return {Signature.parse(one.signature).cluster for one in machine.records() if one.signature}
