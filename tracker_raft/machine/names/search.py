"""Lists names and finds those of a content, in replies of bounded size. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from tracker_raft.errors import NotFound
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.names import record as naming
from tracker_raft.machine.names.content_index import ContentIndex
from tracker_raft.machine.names.name_index import NameIndex
from tracker_raft.machine.wide_dict import WideDict
from tracker_raft.protocol.files import List
from tracker_raft.protocol.name_patterns import NamePattern
from tracker_raft.protocol.namespaces import namespace_of

LOOKUP_FILES_MAX: Final = 1_000
"""The most records in the reply to a look-up by content, as in a page of ``list``. A content may
have millions of names; ``more`` says that some were omitted."""
TAG_BYTES_PAGE_MAX: Final = 96 * 1024
"""The limit on the bytes of tags in a page of ``list``, so that the page fits a frame."""
HIDDEN_LOOKS_MAX: Final = 10_000
"""The most names of one content that are examined for a caller who may not see all names. Further
names are left out."""
_AFTER_SLASH: Final = "0"
"""The character after ``/`` in the order of names."""
_TAG_BYTES: Final = 8
"""The most bytes that an encoded tag takes besides its text."""
HISTORY_BYTES_PAGE_MAX: Final = 256 * 1024
"""Size of the records decoded for a page of ``list``, so that a page takes a few milliseconds. That
is 1,000 names with two versions each, fewer with sixteen."""
SEARCH_WORK_PER_ROW: Final = 50
"""The work (:attr:`NamePattern.work`) that a page of a search may do for each row of its ``limit``.
It then takes about as long as a full page of a plain listing, and shrinks with it under load."""
SEARCH_ROWS_MIN: Final = 100
"""A smaller ``limit`` allows as much work as this one."""


class NameSearch:
    """Reads the tables of a :class:`~tracker_raft.machine.names.registry.Registry`, as a caller
    sees them who may not see all names."""

    def __init__(
        self, files: WideDict[str, bytes], names: NameIndex, contents: ContentIndex
    ) -> None:
        self._files, self._names, self._contents = files, names, contents

    def by_content(self, content: bytes, sees: View | None = None) -> dict[str, Any]:
        """Return the names and versions with ``content`` in name order, without tags. Raises
        :class:`NotFound`.

        :data:`LOOKUP_FILES_MAX` and :data:`HISTORY_BYTES_PAGE_MAX` limit the reply, and ``more``
        says whether there may be others. ``sees`` filters the names, and None shows all.
        """
        files: list[dict[str, Any]] = []
        read_bytes = 0
        names = self._contents.names_of(content)
        if sees is not None:
            names = filter(sees, islice(names, HIDDEN_LOOKS_MAX))
        for name in names:
            if read_bytes > HISTORY_BYTES_PAGE_MAX:
                return {"files": files[:LOOKUP_FILES_MAX], "more": True}
            packed = self._files[name]
            read_bytes += len(packed)
            files += naming.holding_to_wire(name, packed, content)
            if len(files) > LOOKUP_FILES_MAX:
                break
        if not files:
            raise NotFound(f"no name is bound to content {content.hex()}")
        return {"files": files[:LOOKUP_FILES_MAX], "more": len(files) > LOOKUP_FILES_MAX}

    def is_hidden(self, content: bytes, sees: View) -> bool:
        """Return whether ``content`` has names, and the caller may see none of them."""
        return next(self._contents.names_of(content), None) is not None and not self.is_seen(
            content, sees
        )

    def is_seen(self, content: bytes, sees: View) -> bool:
        """Return whether ``content`` has a name that the caller may see."""
        return any(map(sees, islice(self._contents.names_of(content), HIDDEN_LOOKS_MAX)))

    def _seen_after(self, start: str, *, inclusive: bool, sees: View | None) -> Iterator[str]:
        """Yield the names from ``start`` on that the caller may see. Hidden namespaces are skipped
        whole."""
        names = self._names.after(start, inclusive=inclusive)
        if sees is None:
            yield from names
            return
        while (name := next(names, None)) is not None:
            if sees(name):
                yield name
            elif "/" in name:
                names = self._names.after(namespace_of(name) + _AFTER_SLASH, inclusive=True)

    def page(self, wanted: List, sees: View | None = None) -> dict[str, Any]:
        """Return one page of the names with a prefix, each with its newest version.

        Hidden names add no work to a search and never become its cursor, so the reply is the same
        as if they did not exist.
        """
        start = max(wanted.prefix, wanted.after)
        files: list[dict[str, Any]] = []
        tag_bytes = read_bytes = 0
        pattern, examined = NamePattern(wanted.match) if wanted.match else None, ""
        work_max = SEARCH_WORK_PER_ROW * max(wanted.limit, SEARCH_ROWS_MIN)
        for name in self._seen_after(start, inclusive=start != wanted.after, sees=sees):
            if not name.startswith(wanted.prefix):
                break
            full = tag_bytes > TAG_BYTES_PAGE_MAX or read_bytes > HISTORY_BYTES_PAGE_MAX
            if full or len(files) == wanted.limit or (pattern and pattern.work >= work_max):
                return {"files": files, "more": True, **({"after": examined} if pattern else {})}
            examined = name
            if pattern and not pattern.matches(name):
                continue
            packed = self._files[name]
            read_bytes += len(packed)
            record = naming.newest_to_wire(name, packed)
            files.append(record)
            if "tags" in record:
                tag_bytes += sum(len(tag) + _TAG_BYTES for tag in record["tags"])
        return {"files": files, "more": False}

    def has_names_in(self, namespace: str) -> bool:
        """Whether any name has this first segment."""
        below = namespace + "/"
        after = next(self._names.after(below), "")
        return namespace in self._files or after.startswith(below)
