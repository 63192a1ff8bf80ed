"""Reads the settings of switch commands, and chooses the command of a placed name. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief, split_reference
from tracker_raft.support.values import seconds_of

SWITCH_TIMEOUT_S: Final = 600.0
"""The default time limit of a switch command. A server takes minutes to load large weights."""
NO_SERVER_STATUS: Final = 119
"""A switch command exits with this status if its host has no server now."""
COMMAND_CHARS_MAX: Final = 16_384
"""The greatest length of a switch command. Linux limits the size of one argument."""

_EXAMPLE: Final = '[switch."models/a@stable"] with command = "./reload.sh"'


@dataclass(frozen=True, slots=True)
class NameCommand:
    """The switch command and time limit for one name, from a table ``[switch.NAME]``.

    Attributes:
        name: The reference that these settings apply to. A bare name stands for all its references.
        command: The shell command to run when the name switches. False means that none runs, and
            None leaves it to the next less specific setting.
        timeout_s: The time limit of the command, in seconds. None leaves it to the next less
            specific setting.
    """

    name: str
    command: str | Literal[False] | None = field(default=None, repr=False)
    timeout_s: float | None = None


def command_and_limit(
    reference: str, named: Iterable[NameCommand], command: str | None, timeout_s: float
) -> tuple[str | None, float]:
    """Return the switch command and its time limit for ``reference``. Each comes from the
    reference's entry in ``named``, else from that of its bare name, else from the argument."""
    entries = {one.name: one for one in named}
    for name in (reference.partition("@")[0], reference):
        if (entry := entries.get(name)) is not None:
            command = command if entry.command is None else entry.command or None
            timeout_s = entry.timeout_s or timeout_s
    return command, timeout_s


def command_of(value: object) -> str:
    """Check a shell command from the settings, and return it unchanged. Raises
    :class:`BadRequest`."""
    if not isinstance(value, str):
        raise BadRequest(f'{brief(value)}: expected a shell command as one text: "./reload.sh"')
    if not value.strip():
        raise BadRequest("the command is empty; write one, or leave the setting out")
    if "\0" in value:
        raise BadRequest("the command has a NUL character; remove it")
    if len(value) > COMMAND_CHARS_MAX:
        raise BadRequest(f"the command has over {COMMAND_CHARS_MAX} characters; use a script")
    return value


def timeout_of(value: object) -> float:
    """Parse a time limit into seconds. Raises :class:`BadRequest` unless it is above 0."""
    if not (seconds := seconds_of(value)):
        raise BadRequest(f"{brief(value)}: expected a time above 0, such as 10m")
    return seconds


def name_commands_of(value: object) -> tuple[NameCommand, ...]:
    """Parse the switch commands of single names from ``{NAME: {"command": ..., "timeout": ...}}``.
    Raises :class:`BadRequest`."""
    if not isinstance(value, Mapping):
        raise BadRequest(f"{brief(value)}: expected a table for each name, such as {_EXAMPLE}")
    found = []
    for name, table in value.items():
        try:
            found.append(_name_command(name, table))
        except BadRequest as error:
            raise BadRequest(f"{brief(name)}: {error}") from None
    return tuple(found)


def _name_command(name: str, table: object) -> NameCommand:
    if str(name).startswith("hf://"):
        raise BadRequest("a repository of the Hub never switches; give a published name")
    if str(name).startswith("oci://"):
        raise BadRequest("an image never switches; give a published name")
    split_reference(name)
    if "*" in name:
        raise BadRequest("patterns are not supported; give each name, or on_switch for all")
    if not isinstance(table, Mapping) or not table:
        raise BadRequest(f"expected a table with command or timeout, such as {_EXAMPLE}")
    for key, value in table.items():
        if isinstance(value, Mapping):
            raise BadRequest(f'a name with a dot needs quotes: [switch."{name}.{key}"]')
        if key not in ("command", "timeout"):
            raise BadRequest(
                f"unknown key {brief(key)}; expected command or timeout. Other settings belong "
                f"above the first table"
            )
    command, timeout = table.get("command"), table.get("timeout")
    if command == "":
        raise BadRequest("the command is empty; write command = false to run none")
    return NameCommand(
        name,
        command if command is None or command is False else command_of(command),
        None if timeout is None else timeout_of(timeout),
    )
