"""Starts the ends of the BitTorrent rivals, in the Python that ``BENCH_TORRENT_PYTHON`` names.

libtorrent has no build for the Python that this project needs.
"""

import os
import subprocess
import sys
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Final

from bench.harness.children import End
from bench.harness.measure import ROOT

PYTHON: Final = os.environ.get("BENCH_TORRENT_PYTHON", sys.executable)
LIBTORRENT: Final = "bench.rivals.libtorrent_ends"
RQBIT: Final = "bench.rivals.rqbit_ends"


@cache
def absent(*others: str) -> str | None:
    """Return why libtorrent, or one of the packages ``others``, cannot run here."""
    names = "libtorrent", *others
    if subprocess.run([PYTHON, "-c", f"import {', '.join(names)}"], capture_output=True).returncode:
        return f"set BENCH_TORRENT_PYTHON to a Python that has {' and '.join(names)}"
    return None


def require() -> None:
    if why := absent():
        raise ImportError(f"the rival libtorrent is absent: {why}")


def end(*arguments: str, module: str = LIBTORRENT, enter: Sequence[str] = ()) -> End:
    return End(*arguments, module=module, enter=enter, python=PYTHON)


def make(source: Path, out: Path, *tracker: str, tuned: bool = True) -> Path:
    """Write a torrent. Unless it is ``tuned``, libtorrent chooses its pieces and hashes."""
    role = "torrent" if tuned else "usual-torrent"
    subprocess.run([PYTHON, "-m", LIBTORRENT, role, source, out, *tracker], cwd=ROOT, check=True)
    return out
