"""Applies the ``response-*`` parameters of GetObject to a response. Pure."""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import Final

from tracker_raft.support.http.messages import Response

_SANDBOX: Final = ("Content-Security-Policy", "sandbox")
"""The header that stops a browser from running scripts in a response. A link can make a browser
show a published file as a page. Its scripts must not run, because they could read every name."""


@dataclass(frozen=True, slots=True)
class _Overridden(Response):
    overrides: tuple[tuple[str, str], ...] = ()

    def all_headers(self) -> list[tuple[str, str]]:
        replaced = dict(self.overrides)
        kept = [(name, value) for name, value in Response.all_headers(self) if name not in replaced]
        return [*kept, *self.overrides, _SANDBOX]


def overridden(response: Response, overrides: tuple[tuple[str, str], ...]) -> Response:
    """Return ``response`` with the headers in ``overrides`` replacing its own. Only a successful
    response is changed."""
    if not overrides or response.status not in (200, 206):
        return response
    values = {field.name: getattr(response, field.name) for field in fields(response)}
    return _Overridden(**values, overrides=overrides)
