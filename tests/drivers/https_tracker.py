"""One tracker with an identity and an HTTP port, and a certificate of an operator for it."""

from __future__ import annotations

import base64
import datetime
import hashlib
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import http_client
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from ports import free_port
from waiting import wait_until

from tracker_raft.cluster.launch import NODE_COMMAND
from tracker_raft.identity.credentials import DIRECTORY, Credentials

NAME = "tracker.example.test"


class Tracker(NamedTuple):
    data_dir: Path
    http: str

    @property
    def identity(self) -> Credentials:
        return Credentials(self.data_dir / DIRECTORY)


@contextmanager
def secure_tracker(place: Path, *more: object) -> Iterator[Tracker]:
    listen, raft, http = (f"127.0.0.1:{free_port()}" for _ in range(3))
    addresses = "--listen", listen, "--raft-listen", raft, "--http", http
    command = [*NODE_COMMAND, "--data-dir", place / "n1", "--secure", *addresses, *more]

    def is_ready() -> bool:
        try:
            return http_client.get(http, "/readyz")[0] == 200
        except OSError:
            return False

    with subprocess.Popen([*map(str, command)]) as process:
        try:
            wait_until(is_ready, "the tracker is ready")
            yield Tracker(place / "n1", http)
        finally:
            process.kill()


def own_certificate(place: Path) -> tuple[Path, Path]:
    """The files of a new self-signed certificate for :data:`NAME`, and of its key."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    name, day = x509.Name.from_rfc4514_string(f"CN={NAME}"), datetime.timedelta(days=1)
    made = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(NAME)]), critical=False)
        .sign(key, hashes.SHA256())
    )
    files = place / "tls.crt", place / "tls.key"
    files[0].write_bytes(made.public_bytes(Encoding.PEM))
    files[1].write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return files


def spki_of(certificate: Path) -> str:
    """The hash of its public key, as Chromium takes it."""
    public = x509.load_pem_x509_certificate(certificate.read_bytes()).public_key()
    der = public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(hashlib.sha256(der).digest()).decode()
