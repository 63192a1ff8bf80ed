"""The types of options whose values :mod:`tracker_raft.support.values` parses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeVar

import click

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import VERSION_MAX
from tracker_raft.support import values
from tracker_raft.support.output.units import duration

_Function = TypeVar("_Function", bound=Callable[..., Any])


class Parsed(click.ParamType):  # type: ignore[type-arg]  # no generic before click 8.4
    """An option type that converts its value with ``parse``. A :class:`BadRequest` from that
    becomes a usage error."""

    def __init__(self, name: str, parse: Callable[[Any], Any]) -> None:
        self.name, self.parse = name, parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return self.parse(value)
        except BadRequest as error:
            self.fail(str(error), param, ctx)


class Duration(Parsed):
    """An option type for a time above 0. ``unit`` is the unit of a plain number, and of the result.
    ``or_zero`` also allows 0, whatever ``least_s`` is."""

    def __init__(
        self,
        least_s: float = 0.0,
        most_s: float = values.DURATION_MAX_S,
        *,
        unit: str = "s",
        or_zero: bool = False,
    ) -> None:
        super().__init__("time", self._within_limits)
        self._least_s, self._most_s, self._unit, self._or_zero = least_s, most_s, unit, or_zero

    def _within_limits(self, value: object) -> float:
        seconds = values.seconds_of(value, self._unit)
        if seconds > self._most_s:
            raise BadRequest(f"{value!a}: expected at most {duration(self._most_s)}")
        if (seconds < self._least_s) if seconds else not self._or_zero:
            least = f"at least {self._least_s:g}s" if self._least_s else "more than 0"
            raise BadRequest(f"{value!a}: expected {'0, or ' * self._or_zero}{least}")
        return seconds / values.seconds_of(1, self._unit)


def time_option(
    flag: str,
    text: str,
    *,
    default: float | None = None,
    least_s: float = 0.0,
    most_s: float = values.DURATION_MAX_S,
) -> Callable[[_Function], _Function]:
    """An option for a :class:`Duration` in seconds: ``--time-limit`` gives ``time_limit_s``."""
    return click.option(
        flag,
        f"{flag.removeprefix('--').replace('-', '_')}_s",
        type=Duration(least_s, most_s),
        default=default,
        show_default=True,
        metavar="TIME",
        help=text,
    )


class VersionNumber(click.IntRange):
    """An option type for the number of a version, or 0. It also takes ``v4``, as outputs say."""

    def __init__(self) -> None:
        super().__init__(0, VERSION_MAX)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        digits: Any = str(value).removeprefix("v")
        return super().convert(digits, param, ctx)


class OrVariable(click.Option):
    """An option that an environment variable can also set. It strips the carriage return that a
    file of variables from Windows leaves at the end."""

    def resolve_envvar_value(self, ctx: click.Context) -> str | None:
        return (super().resolve_envvar_value(ctx) or "").rstrip("\r\n") or None


SIZE: Final = Parsed("size", values.size_of)
RATE: Final = Parsed("rate", values.rate_of)
DIGEST: Final = Parsed("hex", lambda text: values.digest_of(text).hex())
