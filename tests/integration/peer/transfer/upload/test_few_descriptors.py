"""A seeder in a process that may open few files."""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest
from asker import Asker

from peer.transfer.protocol.messages import Answered, GetPieces
from tracker_raft.config import Address

FILES, PIECE = 200, 16 * 1024
SEEDER = f"""
import resource, sys
from pathlib import Path
from peer.files.open_files import OpenFiles
from peer.files.source.scan import scan
from peer.files.source.shared_files import SharedFiles
from peer.transfer.upload.seeder import Seeder
from tracker_raft.config import Address

resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
content = SharedFiles(scan(Path(sys.argv[1]), piece_bytes={PIECE}), OpenFiles())
seeder = Seeder("s", {{content.id: content}}, Address("127.0.0.1", 0))
print(seeder.address, content.id.hex(), flush=True)
sys.stdin.read()
seeder.close()
"""


@pytest.mark.full
def test_it_serves_more_files_and_peers_than_it_has_descriptors(tmp_path):
    """Broken: cached files or connections take all descriptors, and every request is refused."""
    for number in range(FILES):
        (tmp_path / f"{number:03}").write_bytes(bytes([number]) * 2 * PIECE)
    command = [sys.executable, "-c", SEEDER, str(tmp_path)]
    with ExitStack() as stack:
        seeder = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        address, content = seeder.stdout.readline().split()
        askers = []
        for _ in range(130):
            with suppress(Answered):  # busy
                askers.append(stack.enter_context(Asker(Address.parse(address))))
        asker = askers[-1]
        for number in range(FILES):
            size = asker.ask(GetPieces(bytes.fromhex(content), 2 * number, 1))["bytes"]
            assert asker.payload(size) == bytes([number]) * PIECE
