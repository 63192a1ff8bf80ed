"""Parses the parameters of a Hub request: its query, and the body of ``paths-info``. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import parse_qs, urlencode

from peer.gateways.hub.listing import HubRefusal
from tracker_raft.support.http.messages import JSON, Request

PATHS_MAX: Final = 2000
"""The most paths in one ``paths-info`` request. The Hub has the same limit."""
BODY_BYTES_MAX: Final = PATHS_MAX * 1024
_FORMS: Final = ("", "application/x-www-form-urlencoded")
_TRUTHS: Final = {"true": True, "1": True, "false": False, "0": False, "": False}


class Query:
    """The parameters of one request, by name. A name such as ``expand[]`` counts as ``expand``. The
    methods raise :class:`HubRefusal` for a malformed value."""

    def __init__(self, *parts: Mapping[str, list[str]]) -> None:
        self._fields: dict[str, list[str]] = {}
        for part in parts:
            for name, values in part.items():
                self._fields.setdefault(name.removesuffix("[]"), []).extend(values)

    def all(self, name: str) -> list[str]:
        return self._fields.get(name, [])

    def is_true(self, name: str) -> bool:
        value = (self.all(name) or [""])[-1]
        if value.lower() not in _TRUTHS:
            raise HubRefusal(f"{name} must be true or false, not {value[:80]!a}", 400)
        return _TRUTHS[value.lower()]

    def number(self, name: str, least: int, default: int) -> int:
        value = (self.all(name) or [str(default)])[-1]
        if not (value.isascii() and value.isdigit() and len(value) < 19 and int(value) >= least):
            raise HubRefusal(f"{name} must be a number from {least}, not {value[:80]!a}", 400)
        return int(value)

    def beyond(self, *understood: str) -> list[str]:
        """Return the names of the request's parameters that are not in ``understood``."""
        return sorted(self._fields.keys() - understood)

    def allow(self, *understood: str) -> None:
        """Raise :class:`HubRefusal` if the request has a parameter that is not in
        ``understood``."""
        if others := self.beyond(*understood):
            known = ", ".join(understood) or "none"
            text = (
                f"the mirror does not know the parameter {others[0][:80]!a} here; it knows {known}"
            )
            raise HubRefusal(text, 400)

    def encoded(self, **changed: object) -> str:
        return urlencode({**self._fields, **changed}, doseq=True)


def query_of(request: Request) -> Query:
    """Return the parameters of a request, including those in a POST's form or JSON body. An invalid
    body raises :class:`HubRefusal`."""
    if request.method != "POST":
        return Query(request.query)
    kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind != JSON and kind not in _FORMS:
        raise HubRefusal(f"the body must be {JSON} or {_FORMS[1]}, not {kind[:80]!a}", 415)
    try:
        text = request.body.decode()
        if kind == JSON:
            fields = _of_json(json.loads(text))
        else:
            fields = parse_qs(text, keep_blank_values=True, strict_parsing=True, errors="strict")
        query = Query(request.query, fields)
        query.encoded()  # JSON can have text that UTF-8 cannot
    except ValueError, RecursionError:
        expected = '{"paths": [TEXT...], "expand": BOOLEAN}' if kind == JSON else "a form"
        raise HubRefusal(f"the body is not {expected}; check its Content-Type", 400) from None
    if not query.beyond():
        raise HubRefusal("the body names no paths", 400)
    if len(query.all("paths")) > PATHS_MAX:
        raise HubRefusal(f"over {PATHS_MAX} paths; ask for them in several requests", 400)
    return query


def _of_json(body: Any) -> dict[str, list[str]]:
    """Convert the JSON body of ``paths-info`` to form fields, or raise :class:`ValueError`."""
    paths = body.get("paths") if isinstance(body, dict) else None
    paths = [paths] if isinstance(paths, str) else paths
    if not isinstance(paths, list) or not all(isinstance(one, str) for one in paths):
        raise ValueError
    others = {
        name: [one if isinstance(one, str) else json.dumps(one)]
        for name, one in body.items()
        if one is not None
    }
    return {**others, "paths": paths}
