"""Words the errors of backups, restores and recovery for a program or for a command.

The modules of this package name the options of the commands. A public call names its arguments
instead, and a command runs that call without this change.
"""

from __future__ import annotations

import functools
import inspect
import re
from collections.abc import Callable, Mapping
from typing import cast

from tracker_raft.errors import P2PError


def naming_arguments[**P, R](
    arguments: Mapping[str, str],
) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Return a decorator that replaces each key of ``arguments`` in the errors of a call. A path
    that has such a key within it stays."""
    keys = "|".join(map(re.escape, sorted(arguments, key=len, reverse=True)))
    option = re.compile(rf"(?<!\S)(?:{keys})(?![\w/-])")

    def decorate(call: Callable[P, R]) -> Callable[P, R]:
        @functools.wraps(call)
        def reworded(*given: P.args, **named: P.kwargs) -> R:
            try:
                return call(*given, **named)
            except P2PError as error:
                message = option.sub(lambda found: arguments[found[0]], error.message)
                error.args = tuple(message if one == error.message else one for one in error.args)
                error.message = message
                raise

        return reworded

    return decorate


def as_command[**P, R](call: Callable[P, R]) -> Callable[P, R]:
    """Return the public ``call`` with errors that name the options of its command."""
    return cast(Callable[P, R], inspect.unwrap(call))
