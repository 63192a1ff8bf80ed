"""Signs the steps of a push."""

from __future__ import annotations

from copy import replace

from tracker_raft.client.trust.signed_writes import SignedWrites
from tracker_raft.fleet.protocol.staging import CommitStage, Stage
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import STAGED_AT_MS


class PushSigner(SignedWrites):
    """Signs the stage and commit steps of a push, in addition to ordinary writes."""

    def staged(self, plain: Stage, version: int) -> Stage:
        new = self._new(version, 0)._replace(time_ms=STAGED_AT_MS)
        return replace(plain, signature=self._sign_version(new, plain.file, plain.meta))

    def committed(self, plain: CommitStage, file: FileRecord, after_ms: int) -> CommitStage:
        new = self._new(file.version, after_ms)
        signature = self._sign_version(new, file, plain.meta)
        pointers = tuple(self._sign(new, new.pointer(file.name, tag)) for tag in plain.tags)
        return replace(plain, signature=signature, pointers=pointers)
