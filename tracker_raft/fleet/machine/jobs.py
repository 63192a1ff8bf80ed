"""Remembers the unfinished jobs, so that a retry is judged by what its first try saw. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sized
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgpack
from sortedcontainers import SortedDict, SortedList

from tracker_raft.fleet.protocol.jobs import BeginJob, TagContents
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.fields import check_bool, check_content

REMEMBERED_MS: Final = 30 * 86_400_000
"""How long a job is remembered after its first try began."""
RECURRING_MS: Final = 6 * 3_600_000
"""The same for a job that may recur, whose next run must not count as a retry."""
JOBS_MAX: Final = 20_000
"""Beyond this number, the oldest job is forgotten."""

JobKey = tuple[str, bytes]


class Job(NamedTuple):
    name: str
    job: bytes
    seen: TagContents
    paths: bytes
    is_committed: bool
    until_ms: int
    result: bytes = b""
    """The content that a try has last published, from cluster version 10 on."""

    @property
    def row(self) -> Row:
        return self.name, self.job, msgpack.packb(self[2:] if self.result else self[2:-1])


class Jobs:
    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self._rows: SortedDict[JobKey, Job] = SortedDict()
        self._by_age: SortedList[tuple[int, str, bytes]] = SortedList()
        self.rows: Sized = self._rows

    def begin(self, wanted: BeginJob, now_ms: int) -> dict[str, Any]:
        found = self._rows.get((wanted.name, wanted.job))
        if found is None or wanted.anew or found.until_ms <= now_ms:
            until_ms = now_ms + (RECURRING_MS if wanted.may_recur else REMEMBERED_MS)
            result = found.result if found and found.until_ms > now_ms else b""
            found = Job(wanted.name, wanted.job, wanted.seen, wanted.paths, False, until_ms, result)
            self._put(found)
            if len(self._rows) > JOBS_MAX or self._by_age[0][0] <= now_ms:
                self.drop(*self._by_age[0][1:])
        seen = [[*pair] for pair in found.seen]
        reply = {"seen": seen, "paths": found.paths, "committed": found.is_committed}
        return reply | {"result": found.result} if found.result else reply

    def committed(self, name: str, job: bytes, result: bytes) -> None:
        if (found := self._rows.get((name, job))) is not None:
            self._put(found._replace(is_committed=True, result=result))

    def taken_out(self, name: str, result: bytes) -> None:
        """Let the jobs that have published ``result`` be repeated, as after their own undo."""
        for key in [*self._rows.irange((name, b""), (name, b"\xff" * 32))]:
            if (found := self._rows[key]).result == result:
                self._put(found._replace(is_committed=False))

    def forget(self, name: str) -> None:
        for key in [*self._rows.irange((name, b""), (name, b"\xff" * 32))]:
            self.drop(*key)

    def drop(self, name: str, job: bytes) -> None:
        if (one := self._rows.pop((name, job), None)) is not None:
            self._by_age.remove((one.until_ms, name, job))
            self._digest.remove("job", *one.row)

    def _put(self, one: Job) -> None:
        self.drop(one.name, one.job)
        self._rows[one.name, one.job] = one
        self._by_age.add((one.until_ms, one.name, one.job))
        self._digest.add("job", *one.row)

    def table(self) -> Table:
        """Describe the snapshot table ``jobs``: (name, job, the other fields, packed)."""
        key, check = itemgetter(1, 2), row_checks.each(_check_job)
        return Table("jobs", "job", key, self._rows_after, check, self._load, all_rows)

    def _rows_after(self, key: JobKey | None) -> Iterator[tuple[JobKey, Row]]:
        for found in self._rows.irange(key, inclusive=(False, True)):
            yield found, self._rows[found].row

    def _load(self, rows: Iterable[tuple[str, bytes, bytes]]) -> None:
        for row in rows:
            self._put(_unpack(*row))


def _unpack(name: str, job: bytes, packed: bytes) -> Job:
    return Job(name, job, *msgpack.unpackb(packed, use_list=False))


def _check_job(name: str, job: bytes, packed: bytes) -> None:
    one = _unpack(name, job, packed)
    BeginJob(name, job, one.seen, paths=one.paths)
    check_bool("is_committed", one.is_committed)
    row_checks.numbers(one.until_ms)
    if one.result != b"":
        check_content("result", one.result)
