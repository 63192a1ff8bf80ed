"""A long link: ``python -m bench.report.relay DELAY_S HOST PORT:TARGET_PORT...``.

It holds every byte for the delay, in each direction, and limits nothing else.
"""

from __future__ import annotations

import queue
import socket
import sys
import threading
import time
from contextlib import suppress


def _carry(source: socket.socket, target: socket.socket, delay_s: float) -> None:
    under_way = queue.SimpleQueue[tuple[float, bytes]]()

    def deliver() -> None:
        with suppress(OSError):
            while True:
                due_s, data = under_way.get()
                time.sleep(max(0.0, due_s - time.monotonic()))
                if not data:
                    target.shutdown(socket.SHUT_WR)
                    return
                target.sendall(data)

    threading.Thread(target=deliver, daemon=True).start()
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with suppress(OSError):
        while data := source.recv(1 << 20):
            under_way.put((time.monotonic() + delay_s, data))
    under_way.put((time.monotonic() + delay_s, b""))


def _accept(listener: socket.socket, target: tuple[str, int], delay_s: float) -> None:
    while True:
        near, far = listener.accept()[0], socket.create_connection(target)
        for ends in ((near, far), (far, near)):
            threading.Thread(target=_carry, args=(*ends, delay_s), daemon=True).start()


def main(delay_s: str, host: str, *routes: str) -> None:
    for route in routes:
        port, target = map(int, route.split(":"))
        listener = socket.create_server((host, port))
        threading.Thread(target=_accept, args=(listener, (host, target), float(delay_s))).start()
    print("relaying", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
