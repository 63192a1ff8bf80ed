"""Role requests: who asks the owners of a namespace for a role. Pure.

Rules
-----
* A key has at most one request to each namespace. It ends after ``role_request_ttl_ms`` of logical
  time, whatever becomes of it. Only then can a refused one be made again, so owners see one request
  of a key in that time.
* **A closed namespace looks as if it did not exist.** Any name can be asked for, and all limits
  count alike. A refusal is shown as an open request to those who do not see the namespace.
* A change of somebody's role removes their request, unless it accepts that request.
* Ended rows are removed by later requests, some at a time. Until then they count towards the
  limits, but have no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

from sortedcontainers import SortedDict, SortedList

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Conflict, LimitReached
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.fields import check_text
from tracker_raft.protocol.namespaces import NamespaceRole, check_namespace
from tracker_raft.protocol.role_requests import (
    REQUEST_MESSAGE_BYTES_MAX,
    RequestRole,
    RequestState,
    RoleRequests,
)

ENDED_MAX: Final = 64
"""The most expired requests that one operation removes."""
_AFTER_SLASH: Final = "0"
"""The character that sorts just after ``/``. It ends the range of one namespace's requests."""


class RoleRequest(NamedTuple):
    """One key's request for a role in a namespace."""

    namespace: str
    key: str
    """The key id of the requester."""
    role: str
    message: str
    ends_ms: int
    state: str

    @property
    def place(self) -> str:
        """The request's sort key, ``namespace/key``. A namespace contains no ``/``."""
        return f"{self.namespace}/{self.key}"


class RoleRequestTable(StatePart):
    """All role requests. A method that raises has changed nothing but ended rows."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self._limits = limits
        self._digest = digest
        self._rows: SortedDict[str, RoleRequest] = SortedDict()
        self._by_key: dict[str, dict[str, None]] = {}
        """The sort keys of each requester's requests, by the requester's key id."""
        self._ends: SortedList[tuple[int, str]] = SortedList()
        """A pair (ends_ms, sort key) for each request, in order of expiry."""

    # -- writes -----------------------------------------------------------------------------------

    def ask(self, wanted: RequestRole, key: str, now_ms: int, *, is_seen: bool) -> dict[str, Any]:
        """Store the request of ``key`` for a role. ``is_seen`` says whether the requester may know
        that the namespace exists. Raises :class:`Conflict` or :class:`LimitReached`."""
        self._remove_ended(now_ms)
        known = self._rows.get(f"{wanted.namespace}/{key}")
        if known is None or known.ends_ms <= now_ms or known.state == RequestState.ACCEPTED:
            self._require_room(wanted.namespace, key, known)
            state, ends_ms = RequestState.OPEN.value, now_ms + self._limits.role_request_ttl_ms
        elif known.state == RequestState.REFUSED and is_seen:
            raise Conflict(
                f"the owners of {wanted.namespace!r} refused this request; nothing was done. You "
                f"can ask again in {-(-(known.ends_ms - now_ms) // 3_600_000)} hours"
            )
        else:
            state, ends_ms = known.state, known.ends_ms
        fields = wanted.namespace, key, wanted.role, wanted.message
        self._put(RoleRequest(*fields, ends_ms, state))
        return {"ttl_ms": ends_ms - now_ms}

    def _require_room(self, namespace: str, key: str, known: RoleRequest | None) -> None:
        """Raise :class:`LimitReached` if ``key`` may not add a request, or replace ``known``."""
        limits = self._limits
        own = len(self._by_key.get(key, ())) - (known is not None)
        waiting = sum(one.state != RequestState.ACCEPTED for one in self._to(namespace))
        for count, limit, whose in (
            (own, limits.role_requests_per_key_max, "of yours"),
            (waiting, limits.role_requests_per_namespace_max, f"to {namespace!r}"),
            (len(self._rows) - (known is not None), limits.role_requests_max, "in this cluster"),
        ):
            if count >= limit:
                raise LimitReached(
                    f"{count} requests {whose}, limit {limit}; nothing was done. Each ends within "
                    f"{limits.role_request_ttl_ms // 86_400_000} days"
                )

    def answer(self, request: RoleRequest, state: RequestState) -> None:
        self._put(request._replace(state=state.value))

    def forget(self, namespace: str, key: str) -> None:
        """Drop the request of ``key`` to ``namespace``, because its role there has changed."""
        if (place := f"{namespace}/{key}") in self._rows:
            self._drop(place)

    def forget_key(self, key: str) -> None:
        """Drop all requests of a revoked key."""
        for place in [*self._by_key.get(key, ())]:
            self._drop(place)

    def dissolved(self, namespace: str) -> None:
        """Drop the accepted requests to a dissolved namespace, and reopen the others.

        Whoever creates the namespace again may answer them. Requesters who did not see the
        namespace notice no change.
        """
        for one in [*self._to(namespace)]:
            if one.state == RequestState.ACCEPTED:
                self._drop(one.place)
            else:
                self.answer(one, RequestState.OPEN)

    def _remove_ended(self, now_ms: int) -> None:
        for _, place in [*islice(self._ends.irange(None, (now_ms + 1, "")), ENDED_MAX)]:
            self._drop(place)

    def _put(self, request: RoleRequest) -> None:
        place = request.place
        if place in self._rows:
            self._drop(place)
        self._rows[place] = request
        self._by_key.setdefault(request.key, {})[place] = None
        self._ends.add((request.ends_ms, place))
        self._digest.add("role_request", *request)

    def _drop(self, place: str) -> None:
        request = self._rows.pop(place)
        self._ends.remove((request.ends_ms, place))
        own = self._by_key[request.key]
        del own[place]
        if not own:
            del self._by_key[request.key]
        self._digest.remove("role_request", *request)

    # -- reads ------------------------------------------------------------------------------------

    def _to(self, namespace: str) -> Iterator[RoleRequest]:
        """All requests to ``namespace``."""
        for place in self._rows.irange(f"{namespace}/", f"{namespace}{_AFTER_SLASH}"):
            yield self._rows[place]

    def waiting(self, namespace: str, now_ms: int) -> dict[str, RoleRequest]:
        """The requests that the owners of ``namespace`` may answer, by key."""
        return {
            one.key: one
            for one in self._to(namespace)
            if one.state == RequestState.OPEN and one.ends_ms > now_ms
        }

    def page(
        self,
        wanted: RoleRequests,
        key: str,
        now_ms: int,
        *,
        sees: Callable[[str], bool],
        answers: Callable[[str], bool],
        name_of: Callable[[str], str],
    ) -> dict[str, Any]:
        """Return the reply to ``role_requests``: one page of the requests that ``key`` made or may
        answer. ``sees`` and ``answers`` give that key's rights in a namespace."""
        rows: list[dict[str, Any]] = []
        for place in self._rows.irange(wanted.after, inclusive=(False, True)):
            one: RoleRequest = self._rows[place]
            if one.ends_ms <= now_ms or wanted.namespace not in ("", one.namespace):
                continue
            if one.key == key:
                state = one.state if sees(one.namespace) else RequestState.OPEN.value
            elif one.state == RequestState.OPEN and answers(one.namespace):
                state = one.state
            else:
                continue
            if len(rows) == wanted.limit:
                return {"requests": rows, "more": True}
            rows.append(
                {
                    "namespace": one.namespace,
                    "key": one.key,
                    "name": name_of(one.key),
                    "role": one.role,
                    "message": one.message,
                    "state": state,
                    "ttl_ms": one.ends_ms - now_ms,
                }
            )
        return {"requests": rows, "more": False}

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``role_requests``: the fields of :class:`RoleRequest`, sorted
        by namespace and key."""
        key = "role_requests", "role_request", lambda item: f"{item[1]}/{item[2]}"
        check = row_checks.each(_check_role_request)
        return (Table(*key, self._rows_after, check, self.load, None),)

    def _rows_after(self, place: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._rows.irange(place, inclusive=(False, True)):
            yield found, self._rows[found]

    def load(self, rows: Iterable[Iterable[Any]]) -> None:
        for row in rows:
            self._put(RoleRequest(*row))


def _check_role_request(
    namespace: str, key: str, role: str, message: str, ends_ms: int, state: str
) -> None:
    check_namespace(namespace)
    check_key(key)
    check_text("message", message, REQUEST_MESSAGE_BYTES_MAX)
    row_checks.numbers(ends_ms)
    NamespaceRole(role), RequestState(state)
