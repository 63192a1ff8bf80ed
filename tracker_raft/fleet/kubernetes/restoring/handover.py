"""Carries a backup and its authorities from the backup pod to a tracker's pod.

The cluster's certificates are lost at that time. So the sender makes an authority for this one
offer, and both ends use one key of it, which only readers of the trackers' Secret learn.

The stream is the length of the authorities, the authorities, and the backup. The restore verifies
both files, so it notices a stream that ends early.
"""

from __future__ import annotations

import json
import logging
import shutil
import socket
import socketserver
import struct
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Unavailable
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.issuer import found_identity

log = logging.getLogger(__name__)

SILENCE_S: Final = 30.0
POLL_S: Final = 0.05
_LENGTH: Final = struct.Struct(">I")
_FILES: Final = (credentials.KEY, credentials.CERTIFICATE, Trust.TRACKERS.value)


@contextmanager
def offered(backup: Path, authorities: Path | None, listen: Address) -> Iterator[bytes]:
    """Serve both files during the block. It yields the secret offer for :func:`fetch`. Raises
    ``OSError``."""
    keys = b"" if authorities is None else authorities.read_bytes()
    with tempfile.TemporaryDirectory() as scratch:
        place = Path(scratch) / credentials.DIRECTORY
        found_identity(place, "restore")
        context = Credentials(place).server(Trust.TRACKERS)
        files = {name: (place / name).read_text() for name in _FILES}

    class Sender(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.settimeout(SILENCE_S)
            try:
                with (
                    context.wrap_socket(self.request, server_side=True) as link,
                    backup.open("rb") as file,
                ):
                    link.sendall(_LENGTH.pack(len(keys)) + keys)
                    link.sendfile(file)
            except OSError as error:
                log.warning("%s was not sent to %s: %s", backup, self.client_address[0], error)

    class Server(socketserver.ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in listen.host else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    with Server((listen.host, listen.port), Sender) as server:
        thread = threading.Thread(target=server.serve_forever, args=(POLL_S,), daemon=True)
        thread.start()
        try:
            address = Address(listen.host, server.server_address[1])
            yield json.dumps({"address": str(address), "files": files}).encode()
        finally:
            server.shutdown()
            thread.join()


def fetch(offer: bytes, directory: Path) -> tuple[Path, Path | None]:
    """Copy the offered backup and authorities into ``directory``. Raises :class:`Unavailable`."""
    try:
        fields = json.loads(offer)
        address = Address.parse(fields["address"])
        files = {name: fields["files"][name].encode() for name in _FILES}
    except ValueError, LookupError, TypeError, AttributeError, BadRequest:
        raise Unavailable("waiting for a valid offer of the pod p2p-backup") from None
    credentials.install(directory / credentials.DIRECTORY, files)
    context = Credentials(directory / credentials.DIRECTORY).client(Trust.TRACKERS)
    backup, authorities = directory / "received.backup", directory / "received.authorities"
    try:
        with (
            socket.create_connection((address.host, address.port), SILENCE_S) as plain,
            context.wrap_socket(plain) as link,
            link.makefile("rb") as stream,
            backup.open("wb") as file,
        ):
            keys = stream.read(*_LENGTH.unpack(stream.read(_LENGTH.size)))
            shutil.copyfileobj(stream, file)
    except (OSError, struct.error) as error:
        raise Unavailable(
            f"the backup was not copied from the pod p2p-backup at {address}: {error}. That pod "
            f"must run, no NetworkPolicy may block its port, and this volume needs room"
        ) from error
    if not keys:
        return backup, None
    credentials.write(authorities, keys)
    return backup, authorities
