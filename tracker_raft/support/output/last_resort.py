"""Prints a logger's warnings if the program has set up no logging.

The library's other loggers are silent then. A Python warning would be no substitute, because it
ends a program that runs with ``-W error``.
"""

from __future__ import annotations

import logging
import traceback
from contextlib import suppress


def always_heard(log: logging.Logger) -> logging.Logger:
    """Make ``log`` print its warnings to standard error while no handler takes them."""
    log.addFilter(_print_unheard)
    return log


def _print_unheard(record: logging.LogRecord) -> bool:
    handlers: list[logging.Handler] = []
    logger: logging.Logger | None = logging.getLogger(record.name)
    while logger is not None:
        handlers += logger.handlers
        logger = logger.parent if logger.propagate else None
    # Without any handler, logging prints it.
    is_unheard = handlers and all(isinstance(one, logging.NullHandler) for one in handlers)
    if is_unheard and record.levelno >= logging.WARNING:
        from tracker_raft.support.output.printing import echo  # few programs need its library

        text = f"warning: {record.getMessage()}\n"
        if record.exc_info:
            text += "".join(traceback.format_exception(*record.exc_info))
        with suppress(OSError, ValueError):  # standard error may be closed
            for line in text.rstrip("\n").split("\n"):
                echo(line, err=True)
    return True
