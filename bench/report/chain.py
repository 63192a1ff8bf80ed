"""One link of a chain that puts a file on many hosts: the yardstick of a fleet's CPU time.

``FILE CERTIFICATE KEY PIECE_BYTES OWN NEXT`` listens at OWN. It decrypts, hashes and writes each
piece, and sends it to NEXT. Without OWN it reads the file, and without NEXT it is the last link.
A link syncs its copy, creates ``FILE.done`` and stays, so that its CPU time can be read.
"""

from __future__ import annotations

import hashlib
import os
import signal
import socket
import ssl
import sys
from contextlib import ExitStack
from pathlib import Path

PORT = 7300


def link(file: str, certificate: str, key: str, piece_bytes: str, own: str, after: str) -> None:
    serving, dialling = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context()
    serving.load_cert_chain(certificate, key)
    dialling.load_verify_locations(certificate)
    dialling.check_hostname = False  # all hosts share one certificate
    with ExitStack() as ends:
        copy = ends.enter_context(Path(file).open("wb" if own else "rb", 0))
        source, targets = copy.readinto, []
        if own:
            listener = ends.enter_context(socket.create_server((own, PORT)))
            print("listening", flush=True)
            before = serving.wrap_socket(listener.accept()[0], server_side=True)
            source, targets = ends.enter_context(before).recv_into, [copy.write]
        if after:
            onward = dialling.wrap_socket(socket.create_connection((after, PORT)))
            targets.append(ends.enter_context(onward).sendall)
        piece = memoryview(bytearray(int(piece_bytes)))
        filled = len(piece)
        while filled == len(piece):
            filled = 0
            while filled < len(piece) and (count := source(piece[filled:])):
                filled += count
            hashlib.sha256(piece[:filled]).digest()
            for write in targets:
                write(piece[:filled])
        if after:
            onward.shutdown(socket.SHUT_WR)
            while onward.recv(4096):  # closing with unread session tickets would reset the stream
                pass
        if own:
            before.close()
            os.fsync(copy.fileno())
    if own:
        Path(f"{file}.done").touch()
        signal.pause()


if __name__ == "__main__":
    link(*sys.argv[1:])
