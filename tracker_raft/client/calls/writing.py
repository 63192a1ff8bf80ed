"""The base of the calls that change names, which are signed if the client has a certificate."""

from __future__ import annotations

from tracker_raft.client.calls.names import NameCalls
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.trust.signed_writes import SignedWrites, Write
from tracker_raft.support.arguments import Duration


class WritingCalls(NameCalls):
    """Runs the writes of the classes that derive from it."""

    _checks_conditions = False
    """Whether the cluster has confirmed that it checks records and conditions in the write."""
    _signer: SignedWrites | None = None

    @property
    def _signed(self) -> SignedWrites | None:
        """What signs the writes, or None for a client without an identity."""
        if self._signer is None and self.identity is not None:
            # A program may replace ``call`` for a while, so it is looked up each time.
            self._signer = SignedWrites(
                self.identity, lambda *given, **more: self.call(*given, **more)
            )
        return self._signer

    def _write(self, operation: Write, deadline_s: Duration | None) -> Reply:
        if (signed := self._signed) is None:
            return self.call(operation, deadline_s=deadline_s)
        return signed.run(operation, self._deadline(deadline_s))
