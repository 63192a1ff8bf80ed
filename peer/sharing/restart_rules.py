"""Decides whether a watched share may go on where a recorded one has ended. Pure.

It may if the recorded share has published the name's newest version, on the same host, from the
same path and with the same choice of files. The tag and the metadata choose no files, so they may
differ. An edit of ``.p2pignore`` is an edit like any other, as it is while a share runs.

Shares with other patterns can have the same version. Of those of one path, the last one decides.
"""

from __future__ import annotations

import json
from collections.abc import Container, Iterator, Sequence
from typing import Final, NamedTuple

from peer.files.source.disks import Disk
from peer.files.source.mistakes import IGNORE_FILE
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system.native import shell

SENT_MAX: Final = 32
"""How many writes of unknown outcome a record holds."""
GOING_SHOWN_MAX: Final = 20
RESTART: Final = (
    f"A change of {IGNORE_FILE} needs no restart; a restart with other options needs --replace"
)


def with_restart(warning: str) -> str:
    """Complete a running share's warning, if it advises an option that makes another share."""
    advises = any(one in warning for one in ("--exclude", "--include", "--follow-links"))
    return f"{warning}. {RESTART}" if advises else warning


class Terms(NamedTuple):
    """What decides the files of a share. The path has no symlinks, and the patterns are sorted."""

    host: str
    path: str
    kind: str
    include: tuple[str, ...]
    exclude: tuple[str, ...]
    follow_links: bool

    def differences(self, later: Terms) -> Iterator[str]:
        """Yield a phrase for each of these terms that ``later`` does not have."""
        if self.host != later.host:
            yield f"ran on the machine {self.host}, not on {later.host}"
        if self.path != later.path:
            yield f"had the path {self.path}, not {later.path}"
        elif self.kind != later.kind:
            yield f"found a {self.kind} at that path, not a {later.kind}"
        before, now = self._options(), later._options()
        if lost := [one for one in before if one not in now]:
            yield f"had {' '.join(lost)}"
        if added := [one for one in now if one not in before]:
            yield f"did not have {' '.join(added)}"

    def hides_from(self, later: Terms) -> bool:
        """Return whether ``later`` may choose files that these terms leave out."""
        includes_more = not later.include or not {*later.include} <= {*self.include}
        return (
            not {*self.exclude} <= {*later.exclude}
            or (bool(self.include) and includes_more)
            or (later.follow_links and not self.follow_links)
        )

    def _options(self) -> list[str]:
        return [
            *(f"--include {shell.quote(one)}" for one in self.include),
            *(f"--exclude {shell.quote(one)}" for one in self.exclude),
            *(["--follow-links"] if self.follow_links else []),
        ]


class ShareRecord(NamedTuple):
    """What a watched share has published last, and what it may have published since."""

    terms: Terms
    disks: tuple[Disk, ...] = ()
    """The disks that held the path and its listed directories."""
    outputs: tuple[str, ...] = ()
    """The files that the share left out because it printed to them."""
    start: int = 0
    """It is higher than that of each earlier share of the name, whatever the clock says."""
    version: int = 0
    content: str = ""
    published_ms: int = 0
    """It tells this version from an equal one of another cluster, or of a name that was removed
    and published again."""
    sent: tuple[str, ...] = ()
    """The contents of the writes whose outcome is unknown. Their number is above ``version``."""

    def covers(self, newest: FileRecord) -> bool:
        """Return whether ``newest`` is this share's version."""
        content = newest.content.hex()
        if newest.version > self.version:
            return content in self.sent
        found = newest.version, content, newest.published_ms
        return found == (self.version, self.content, self.published_ms)

    def sending(self, content: bytes) -> ShareRecord:
        sent = dict.fromkeys((*self.sent, content.hex()))
        return self._replace(sent=tuple(sent)[-SENT_MAX:])

    def having(self, own: FileRecord) -> ShareRecord:
        return self._replace(
            version=own.version, content=own.content.hex(), published_ms=own.published_ms, sent=()
        )

    def encode(self) -> bytes:
        return json.dumps({**self._asdict(), "terms": self.terms._asdict()}).encode()


def decode(text: str) -> ShareRecord | None:
    """Return the record in ``text``, or None if it is damaged or has another format."""
    try:
        fields = json.loads(text, object_hook=_with_tuples)
        points = fields.pop("mounts", ())  # 0.10.0 has recorded nothing else of a disk
        disks = (*(Disk(*one) for one in fields.get("disks", ())), *(Disk(x, x) for x in points))
        found = ShareRecord(**{**fields, "terms": Terms(**fields["terms"]), "disks": disks})
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None
    terms = found.terms
    lists = terms.include, terms.exclude, found.outputs, found.sent, *found.disks
    if not all(isinstance(one, tuple) for one in lists):
        return None
    has_numbers = isinstance(found.version, int) and isinstance(found.start, int)
    has_texts = all(isinstance(text, str) for one in lists for text in one)
    return found if has_numbers and has_texts else None


def _with_tuples(fields: dict[str, object]) -> dict[str, object]:
    return {key: tuple(one) if isinstance(one, list) else one for key, one in fields.items()}


class Obstacle(NamedTuple):
    """Why a share does not go on from a recorded one."""

    text: str
    reveals: bool = False
    """Whether replacing the version may publish files that the recorded share left out."""


def obstacle(
    earlier: ShareRecord,
    terms: Terms,
    files: Container[str],
    away: Sequence[str],
    going: Sequence[str],
) -> Obstacle | None:
    """Return why a share with ``terms`` and ``files`` is not the one that has ended, and the
    remedy. ``away`` says what has become of its disks. ``going`` are its published entries that a
    share now leaves out."""
    outputs = " and ".join(one for one in earlier.outputs if one in files)
    differences = [*earlier.terms.differences(terms)]
    if away:
        why = ", and ".join([*differences, f"had other disks: {away[0]}"])
        remedy = f"mount them{', and start it' * bool(differences)} as before"
    elif differences:
        why, remedy = ", and ".join(differences), "start it as before"
    elif outputs:
        why = f"left out its own output, {outputs}"
        remedy = f"remove that, or name it in {terms.path}/{IGNORE_FILE}"
    elif going:
        return Obstacle(
            f"has published {first_few(going, GOING_SHOWN_MAX)}, which it now leaves out. The next "
            f"version would delete that from all copies, so start the share with --replace once"
        )
    else:
        return None
    reveals = bool(outputs) or earlier.terms.hides_from(terms)
    return Obstacle(f"{why}. To go on with it, {remedy}", reveals)
