"""libtorrent as a rival: ``python -m bench.rivals.libtorrent_ends ROLE ...``.

* ``torrent SOURCE OUT [TRACKER]``: make a torrent of a file. ``usual-torrent`` makes it with
  libtorrent's defaults.
* ``seed TORRENT DIRECTORY [HOST]``: says ``{"port": n}``; each line it is then sent is answered
  with ``{"sent": bytes}``, until its standard input ends.
* ``fetch TORRENT DIRECTORY [HOST SEEDER_HOST]``: says ``{"port": n}``; the line it is then sent
  is a list of ports to connect to; says ``{"begun", "ended"}`` on the monotonic clock, and serves
  on until its standard input ends.
* ``member TORRENT DIRECTORY HOST seed|fetch``: one host of a swarm, with libtorrent's defaults for
  a local network. Says ``{"port": n}``; the line it is then sent lists ``[host, port]`` of the
  members to connect to; says ``{"ended"}`` when it has the file, and serves on in the same way.

In the other roles it is driven at its best: its own preset for seeding boxes, plain TCP without
encryption, no choking, queues as deep as they pay (deeper ones are slower: the seeder searches
them), SHA-1 torrents, which cost it less than SHA-256. Counted from the first connection until it
says that every piece is verified and written.
"""

from __future__ import annotations

import json
import sys
import time
import warnings
from pathlib import Path
from typing import Any

from bench.harness.lines import HOST, PIECE_BYTES, say

STARTED_S = 30.0


def settings(lt: Any, host: str = HOST) -> dict[str, Any]:
    chosen = dict(lt.high_performance_seed())
    alerts = lt.alert.category_t
    chosen.update(
        listen_interfaces=f"{host}:0",
        alert_mask=int(alerts.status_notification | alerts.error_notification),
        allow_multiple_connections_per_ip=True,
        # No discovery: peers are told, as ours are by the trackers.
        enable_dht=False,
        enable_lsd=False,
        enable_natpmp=False,
        enable_upnp=False,
        # TCP without encryption only.
        enable_incoming_utp=False,
        enable_outgoing_utp=False,
        in_enc_policy=int(lt.enc_policy.disabled),
        out_enc_policy=int(lt.enc_policy.disabled),
        mixed_mode_algorithm=0,
        # Everybody is served at once and as fast as it goes.
        unchoke_slots_limit=-1,
        connection_speed=500,
        smooth_connects=False,
        max_out_request_queue=500,
        max_allowed_in_request_queue=2000,
        whole_pieces_threshold=20,
        max_queued_disk_bytes=64 * 1024 * 1024,
        send_buffer_watermark=3 * 1024 * 1024,
        send_buffer_low_watermark=1024 * 1024,
        aio_threads=4,
        hashing_threads=2,
    )
    known = lt.default_settings()
    return {name: value for name, value in chosen.items() if name in known}


def default_settings(lt: Any, host: str) -> dict[str, Any]:
    return {
        "listen_interfaces": f"{host}:0",
        "alert_mask": int(lt.alert.category_t.status_notification),
        "enable_dht": False,
        "enable_lsd": False,
        "enable_natpmp": False,
        "enable_upnp": False,
        # It chokes no peer at a private address, but does not count 198.18.0.0/15 among those.
        "unchoke_slots_limit": -1,
    }


def make_torrent(source: Path, out: Path, tracker: str = "", *, tuned: bool = True) -> None:
    """Unless it is ``tuned``, libtorrent chooses the size of the pieces and their hashes."""
    import libtorrent as lt

    # The old calls: they are in every 2.x, their successors in the newest only.
    warnings.simplefilter("ignore", DeprecationWarning)
    files = lt.file_storage()
    lt.add_files(files, str(source))
    if tuned:
        torrent = lt.create_torrent(files, PIECE_BYTES, lt.create_torrent.v1_only)
    else:
        torrent = lt.create_torrent(files)
    if tracker:
        torrent.add_tracker(tracker)
    lt.set_piece_hashes(torrent, str(source.parent))
    out.write_bytes(lt.bencode(torrent.generate()))


def _start(
    torrent: str, directory: str, seeding: bool, host: str, *, tuned: bool = True
) -> tuple[Any, Any]:
    """A session with the torrent in it, listening."""
    import libtorrent as lt

    chosen: Any = settings(lt, host) if tuned else default_settings(lt, host)
    session = lt.session(chosen)
    until_s = time.monotonic() + STARTED_S
    parameters = lt.add_torrent_params()
    parameters.ti = lt.torrent_info(torrent)
    parameters.save_path = directory
    flags = lt.torrent_flags
    parameters.flags &= ~flags.auto_managed & ~flags.paused
    if seeding:
        parameters.flags |= flags.seed_mode
    handle = session.add_torrent(parameters)
    ready = lt.torrent_status.seeding if seeding else lt.torrent_status.downloading
    while not session.listen_port() or handle.status().state != ready:
        if time.monotonic() > until_s:
            raise TimeoutError(f"libtorrent is {handle.status().state} after {STARTED_S} s")
        time.sleep(0.02)
    session.pop_alerts()
    say(port=session.listen_port())
    return session, handle


def seed(torrent: str, directory: str, host: str = HOST) -> None:
    session, handle = _start(torrent, directory, seeding=True, host=host)
    for _ in sys.stdin:
        say(sent=handle.status().total_payload_upload)
    session.pause()


def fetch(torrent: str, directory: str, host: str = HOST, seeders: str = HOST) -> None:
    session, handle = _start(torrent, directory, seeding=False, host=host)
    ports = json.loads(sys.stdin.readline())
    begun = time.monotonic()
    for port in ports:
        handle.connect_peer((seeders, port))
    _wait_until_finished(session)
    say(begun=begun, ended=time.monotonic())
    sys.stdin.read()


def member(torrent: str, directory: str, host: str, *, seeding: bool) -> None:
    session, handle = _start(torrent, directory, seeding=seeding, host=host, tuned=False)
    for address, port in json.loads(sys.stdin.readline()):
        handle.connect_peer((address, port))
    if not seeding:
        _wait_until_finished(session)
    say(ended=time.monotonic())
    sys.stdin.read()


def _wait_until_finished(session: Any) -> None:
    import libtorrent as lt

    while True:
        session.wait_for_alert(1000)
        for alert in session.pop_alerts():
            if isinstance(alert, lt.torrent_finished_alert):
                return
            if "error" in alert.what():
                raise RuntimeError(alert.message())


def main(role: str, *rest: str) -> None:
    match role, *rest:
        case "torrent" | "usual-torrent", source, out, *tracker:
            make_torrent(Path(source), Path(out), *tracker, tuned=role == "torrent")
        case "seed", torrent, directory, *hosts:
            seed(torrent, directory, *hosts)
        case "fetch", torrent, directory, *hosts:
            fetch(torrent, directory, *hosts)
        case "member", torrent, directory, host, ("seed" | "fetch") as part:
            member(torrent, directory, host, seeding=part == "seed")
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
