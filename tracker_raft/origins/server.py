"""Takes the reports of the agents' mirrors, as part of :mod:`tracker_raft.server`."""

from __future__ import annotations

from tracker_raft.origins.mirror_counts import MirrorUse
from tracker_raft.origins.protocol.mirror_use import ReportMirror
from tracker_raft.raft.proposals.pending import NOWHERE
from tracker_raft.server.requests import Requests
from tracker_raft.server.services import ClientRequest, Handler


class MirrorRequests:
    """The :class:`~tracker_raft.server.services.Service` that adds each report to ``use``."""

    def __init__(self, use: MirrorUse, requests: Requests) -> None:
        self._use = use
        self._requests = requests
        self.handlers: dict[str, Handler] = {ReportMirror.op: self._report_mirror}

    def _report_mirror(self, request: ClientRequest) -> None:
        self._requests.deadline_s(request)  # raises if it is invalid
        self._use.note(ReportMirror.from_wire(request.message))
        request.answer({"ok": {}}, NOWHERE)
