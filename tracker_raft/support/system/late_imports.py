"""Keeps a fork from copying a module that another thread has imported only halfway.

The child would wait for ever when it imports that module, because the thread that holds the
module's lock does not exist there.
"""

from __future__ import annotations

import os
import threading
from typing import Final

NO_FORK: Final = threading.RLock()
"""Hold this around a late import on the way of an ordinary call, which programs make in threads and
in forked workers alike. A fork waits for it."""

os.register_at_fork(
    before=NO_FORK.acquire, after_in_parent=NO_FORK.release, after_in_child=NO_FORK.release
)
