"""The client's calls for a rollout that has stopped: skip a host, or go back to a good version."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from tracker_raft.client.calls.conditions import target_of
from tracker_raft.client.calls.publishers import PublisherCalls
from tracker_raft.client.calls.publishing import PublishingCalls
from tracker_raft.client.decoding import read_key
from tracker_raft.client.references import Reference, reference_of
from tracker_raft.errors import (
    Conflict,
    Contended,
    P2PError,
)
from tracker_raft.fleet.client.calls.copies import CopyCalls, VersionCopies
from tracker_raft.fleet.client.results import Rollout, Undone
from tracker_raft.fleet.protocol.rollouts import SkipHost
from tracker_raft.origins.protocol.placed_repos import placed_name
from tracker_raft.protocol.fields import VERSION_MAX, check_int, split_reference
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.meta import meta_text
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag
from tracker_raft.support.arguments import Duration, checked_methods
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.system.late_imports import LATE_IMPORT

COPIES: Final = 2
"""The number of copies of a version that an undo publishes again, if nobody has asked for a
number."""


@checked_methods
class SteeringCalls(CopyCalls, PublishingCalls, PublisherCalls):
    """The calls that skip a host and undo a rollout."""

    def skip_host(self, name: Reference, host: str, *, deadline_s: Duration | None = None) -> int:
        """Let the rollouts of a reference go past a host, until that host works again.

        The host no longer counts against the limit, and its failures halt nothing. If it had halted
        the rollout, the other hosts go on.

        Args:
            name: The reference, exactly as it was placed.
            host: A host name or a peer id.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The number of its agents that are skipped. It is 0 if the host runs the version.

        Raises:
            NotFound: The reference is not placed, or has no such host.
            Conflict: The reference has no ``at_once`` limit.
            Unsupported: The cluster is below version 6.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> agents = client.skip_host("models/a@stable", "gpu3")
        """
        name, content, deadline_s = target_of(self, name, deadline_s)
        name = placed_name(name)
        operation = SkipHost(name, host, content)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "skipped", int)

    def undo_rollout(
        self,
        name: Reference,
        *,
        version: int | None = None,
        unless_complete: bool = False,
        to: int | None = None,
        deadline_s: Duration | None = None,
    ) -> Undone:
        """Point a placed reference at its last good version again.

        If the reference names that version already, it goes to the good version before it. A tag is
        moved. For a name without a tag, the files of the good version become the newest version.
        The call does not wait for the hosts; :meth:`wait_for_rollout` does.

        Args:
            name: ``NAME@TAG`` or ``NAME``, exactly as it was placed.
            version: The version to give up. The call does nothing unless the reference still names
                it, so two such calls go back only once. None gives up whatever it names.
            unless_complete: Do nothing if the release of that version has completed.
            to: The version to go back to, in place of the last good one.
            deadline_s: The time for each request. None uses the default of the client.

        Returns:
            An :class:`Undone`, with the ``file`` that the reference names now.

        Raises:
            NotFound: The reference is not placed.
            Conflict: No good version is known, the reference names another version by now, or
                ``unless_complete`` applies. Nothing was undone.
            Unsupported: The cluster is below version 6.
            BadRequest: An argument is invalid, such as ``NAME@vN``.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> undone = client.undo_rollout("models/a@stable")
        """
        with LATE_IMPORT:
            from tracker_raft.fleet.client import undo  # few programs undo a rollout
        name = placed_name(reference_of(name))
        undo.check_movable(name)
        if version is not None:
            check_int("version", version, 1, VERSION_MAX)
        found = self.rollout(name, deadline_s=deadline_s)
        undo.check_meant(found, version, unless_complete=unless_complete)
        was_good = undo.is_good(found)
        if to is not None:
            found = replace(found, undo=check_int("to", to, 1, VERSION_MAX))
        if not found.undo:
            raise undo.no_way_back(found)
        bare, tag = split_reference(name)
        before = 0 if found.file is None else found.file.version
        gives_up = found.release.number if unless_complete and found.release else 0
        if isinstance(tag, str):
            if was_good:  # else it names a failed version, and any way out is better
                way_back = self.copies(f"{bare}@v{found.undo}", deadline_s=deadline_s)
                self._require_source(way_back, deadline_s)
            warning = self.tag_warning(bare, tag, found.undo, deadline_s=deadline_s)
            back = Tag(bare, tag, found.undo, before, gives_up=gives_up)
            with _unless_changed(name):
                file = self._tag(back, deadline_s).file
        else:
            file, warning = self._publish_again(found, before, gives_up, deadline_s)
        return Undone(name, file, before, found.undo, was_good, warning, found.release)

    def _require_source(self, kept: VersionCopies, deadline_s: Duration | None) -> None:
        good = kept.file
        if not (
            kept.holders or good.origin or self.peers(good.content, deadline_s=deadline_s).total
        ):
            raise Conflict(
                f"no host has the files of {good.versioned}, so nothing was done. Start an agent "
                f"that has them, or run {quoted_command('push', 'PATH', '--name', good.versioned)}"
            )

    def _publish_again(
        self, found: Rollout, newest: int, gives_up: int, deadline_s: Duration | None
    ) -> tuple[FileRecord, str]:
        """Publish the files of the version ``found.undo`` again as the newest version. Return its
        record, and a warning or an empty text."""
        name, version = found.name, found.undo
        kept = self.copies(f"{name}@v{version}", deadline_s=deadline_s)
        good = kept.file
        self._require_source(kept, deadline_s)
        refusal = self.signer_refusal(name, deadline_s=deadline_s)
        warnings = [f"some hosts may refuse this version: {refusal}"] if refusal else []
        present = self.lookup(name, deadline_s=deadline_s)
        if present.version != newest:
            raise _moved_meanwhile(name)
        again = Publish(
            name,
            bytes(good.content),
            good.size,
            good.manifest_bytes,
            good.piece_bytes,
            replace=True,
            meta=meta_text(good.signed_meta),
            clear_meta=bool(present.signed_meta),  # the newest version may differ in nothing else
            expected_newest=newest,
            gives_up=gives_up,
        )
        with _unless_changed(name):
            file = self._publish(again, deadline_s).file
        try:  # the copies of the good version end when retention drops it
            self.keep(file.versioned, kept.wanted or COPIES, or_fewer=True, deadline_s=deadline_s)
        except P2PError as error:
            restore = quoted_command("push", "PATH", "--name", file.versioned)
            warnings.append(f"{file.versioned} has no copies of its own ({error}); run {restore}")
        return file, ". ".join(warnings)


@contextmanager
def _unless_changed(name: str) -> Iterator[None]:
    try:
        yield
    except Contended:
        raise
    except Conflict as error:
        raise _moved_meanwhile(name) from error


def _moved_meanwhile(name: str) -> Conflict:
    return Conflict(
        f"{name} has just moved to another version, or its release has just completed, so nothing "
        f"was undone. Look at it with {quoted_command('rollout', name)}"
    )
