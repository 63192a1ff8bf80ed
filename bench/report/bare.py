"""A transfer that only encrypts, hashes once and writes: the yardstick of CPU time.

``send FILE HOST CERTIFICATE KEY`` serves a file, and ``receive FILE HOST CERTIFICATE SIZE`` writes
it. Two connections carry one half each. It imports nothing of ours, because its start counts.
"""

from __future__ import annotations

import hashlib
import mmap
import socket
import ssl
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PORT = 7200
PIECE_BYTES = 512 * 1024


def _half(size: int, second: bool) -> range:
    """The offsets of its pieces. ``stop`` is its end."""
    start, stop = (size // 2, size) if second else (0, size // 2)
    return range(start, stop, PIECE_BYTES)


def send(file: str, host: str, certificate: str, key: str) -> None:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(certificate, key)

    def answer(plain: socket.socket) -> None:
        with tls.wrap_socket(plain, server_side=True) as link, Path(file).open("rb", 0) as source:
            half = _half(Path(file).stat().st_size, link.recv(1) == b"\1")
            source.seek(half.start)
            # Some processors fill a bytearray from a file six times slower.
            buffer = memoryview(mmap.mmap(-1, PIECE_BYTES, flags=mmap.MAP_PRIVATE))
            for offset in half:
                link.sendall(buffer[: source.readinto(buffer[: half.stop - offset])])

    with socket.create_server((host, PORT)) as listener:
        print("listening", flush=True)
        while True:
            threading.Thread(target=answer, args=listener.accept()[:1]).start()


def receive(file: str, host: str, certificate: str, size: str) -> None:
    tls = ssl.create_default_context(cafile=certificate)
    Path(file).touch()

    def ask(second: bool) -> None:
        half, buffer = _half(int(size), second), memoryview(bytearray(PIECE_BYTES))
        plain = socket.create_connection((host, PORT))
        with tls.wrap_socket(plain, server_hostname=host) as link, Path(file).open("r+b") as target:
            link.sendall(bytes([second]))
            target.seek(half.start)
            for offset in half:
                piece = missing = buffer[: half.stop - offset]
                while missing:
                    if not (count := link.recv_into(missing)):
                        raise ConnectionError("the sender closed the connection early")
                    missing = missing[count:]
                hashlib.sha256(piece).digest()
                target.write(piece)

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(ask, (False, True)))


if __name__ == "__main__":
    {"send": send, "receive": receive}[sys.argv[1]](*sys.argv[2:])
