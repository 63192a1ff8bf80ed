"""A temporary directory that a forked child does not remove, unlike that of the standard
library."""

from __future__ import annotations

import shutil
import tempfile
import weakref
from pathlib import Path


class TemporaryDirectory:
    """A temporary directory. It is removed by :meth:`cleanup`, or at the end of the process unless
    :meth:`forget` was called."""

    def __init__(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="p2p-cluster-"))
        self._finalizer = weakref.finalize(self, shutil.rmtree, self.path, ignore_errors=True)

    def cleanup(self) -> None:
        """Remove the directory. Idempotent; never raises."""
        self._finalizer()

    def forget(self) -> None:
        """Never remove the directory from this process."""
        self._finalizer.detach()
