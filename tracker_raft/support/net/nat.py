"""Advice for machines that cannot reach each other because of NAT."""

from __future__ import annotations

import os
import platform
from typing import Final

MIRRORED: Final = (
    "By default WSL 2 is behind NAT, where other machines cannot reach it. Use its mirrored mode: "
    "set networkingMode=mirrored under [wsl2] in .wslconfig, run 'wsl --shutdown', and allow "
    "inbound connections in the Hyper-V firewall"
)


def is_wsl() -> bool:
    """Return whether this is a Linux inside Windows. A service lacks the variable, and a custom
    kernel may lack the name."""
    return "WSL_DISTRO_NAME" in os.environ or "microsoft" in platform.release().lower()


def for_unreached_peers() -> str:
    """Say why no listed peer can be reached, with the likelier cause first."""
    cause = (
        "Probably the program that served the files has ended, or its machine is off; start it "
        "again. If it is running, NAT or a firewall may block both directions"
    )
    return f"{cause}. {MIRRORED}" if is_wsl() else f"{cause} (WSL 2 needs its mirrored mode)"
