"""Publishes the next version of a watched name, unless the name has become somebody else's.

Each version makes retention drop an old one, and a watched share publishes without being asked. So
it builds only on its own last version, which the trackers check in the write itself. That version
may be from an earlier run of the same share. It stays away from names that agents keep, because an
edit would then release to a fleet, or cost it a version.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Protocol, Self

from peer.files.source.shared_files import Content
from peer.sharing.records import Recorder
from peer.trackers import Trackers
from peer.transfer.announce.publishing import move_tag, publishing
from tracker_raft.client.calls.publishing import publish_after, publish_if, with_other_mark
from tracker_raft.errors import Busy, Conflict, NotFound, Unavailable
from tracker_raft.protocol.fields import check_tag
from tracker_raft.protocol.meta import LIVE_KEY, meta_text
from tracker_raft.protocol.records import FileRecord


class NotWatchable(Conflict):
    """The name cannot be watched, and ``replace`` would not help. A repeat helps once the cause in
    the message is gone."""


class WouldReveal(Conflict):
    """The name's last watched share left out files, and ``replace`` would publish them. A repeat
    needs the options of that share."""


class NameLost(Conflict):
    """Somebody else has changed the name, so the share must end. A repeated share needs ``replace``
    if the name has other files."""


class Keepers(Protocol):
    """Knows the names that hosts keep or run. Errors of the trackers pass through."""

    def why_kept(self, name: str) -> str:
        """Return why a new version of ``name`` would affect hosts, or empty text."""

    def running_push(self, name: str) -> str:
        """Describe a push that has staged a version of ``name``, or return empty text."""


def require_free(keepers: Keepers, name: str) -> None:
    """Raise :class:`Conflict` if ``name`` is pushed or placed."""
    if why := keepers.why_kept(name) or keepers.running_push(name):
        raise NotWatchable(f"{why}; nothing was shared. Watch the files under another name")


class VersionPublisher:
    """The name of a watched share. ``record`` is the version that it has published last."""

    def __init__(
        self,
        client: Trackers,
        keepers: Keepers,
        record: FileRecord,
        recorder: Recorder,
        tag: str | None,
        meta: str,
    ) -> None:
        self.record = record
        self._client, self._keepers, self._recorder = client, keepers, recorder
        self._tag, self._tagged = tag, record.version
        self._meta = meta
        self._sent: set[bytes] = set()
        """The contents of the writes whose outcome is unknown. At most one of them can happen."""

    @classmethod
    def first(
        cls,
        client: Trackers,
        keepers: Keepers,
        name: str,
        content: Content,
        recorder: Recorder,
        *,
        replace: bool,
        tag: str | None,
        meta: Mapping[str, str],
        expect: int | None = None,
    ) -> Self:
        """Publish the first version of a share. Without ``replace``, it follows other files only if
        an earlier run of the same share has published them. Raises as ``Peer.share``."""
        if tag is not None:
            check_tag(tag)
        text, newest, after = meta_text(meta), None, 0
        with suppress(NotFound):
            newest = client.lookup(name)
        if recorder.begin(newest) and newest is not None and not replace:
            require_free(keepers, name)  # hashing may have taken long
            after = newest.version
        operation = publishing(name, content, text, replace=replace or bool(after))
        if newest is not None and (marked := with_other_mark(client, operation, newest)):
            operation, after = marked, newest.version
        elif newest and newest.is_live and newest.content == content.id and [*meta] == [LIVE_KEY]:
            # As for other shares, no metadata of the user's matches any.
            operation = publishing(name, content, meta_text(newest.meta), replace=False)
        recorder.sending(content.manifest)
        try:
            if expect is None:
                record = publish_after(client, operation, after).file
            else:
                record = publish_if(client, operation, expect, tag).file
        except Conflict as error:
            if not isinstance(error, Unavailable):
                recorder.refused()
                if (why := recorder.obstacle) and not replace:
                    if why.reveals:
                        raise WouldReveal(
                            f"{why.text}. Nothing was shared. With --replace, this share would "
                            f"also publish the files that were left out"
                        ) from error
                    error.message = f"{why.text}. {error.message}"
                    error.args = (error.message,)
            raise
        recorder.published(record)
        if tag is not None and expect is None:
            move_tag(client, record, tag)
        return cls(client, keepers, record, recorder, tag, text)

    def check(self, deadline_s: float | None = None) -> None:
        """Raise :class:`NameLost` unless the newest version is this share's. Errors of the trackers
        pass through."""
        own = self.record
        try:
            newest = self._client.lookup(own.name, deadline_s=deadline_s)
        except NotFound:
            raise NameLost(f"somebody has removed {own.name}") from None
        if newest.version > own.version and newest.content in self._sent:
            self._published(newest)
        elif newest.version < own.version:
            raise NameLost(f"{own.versioned} was removed, so {newest.versioned} is the newest")
        elif (newest.version, newest.content) != (own.version, own.content):
            raise NameLost(f"{newest.publisher or 'somebody'} has published {newest.versioned}")

    def publish(self, content: Content) -> None:
        """Make ``content`` the newest version, and move the tag to it. After an error of the
        trackers, the same call continues. Raises :class:`NameLost`."""
        self.check()
        name = self.record.name
        is_new = content.id != self.record.content
        is_untagged = self._tagged != self.record.version and self._tag is not None
        if (is_new or is_untagged) and (why := self._keepers.why_kept(name)):
            raise NameLost(why)
        if is_new:
            if why := self._keepers.running_push(name):
                raise Busy(f"{why}, and that goes first")
            self._sent.add(content.id)
            self._recorder.sending(content.manifest)
            operation = publishing(name, content, self._meta, replace=True)
            self._published(publish_after(self._client, operation, self.record.version).file)
        if self._tag is not None and self._tagged != self.record.version:
            self._client.tag(self.record, self._tag)
            self._tagged = self.record.version

    def _published(self, record: FileRecord) -> None:
        self.record = record
        self._sent.clear()
        self._recorder.published(record)
