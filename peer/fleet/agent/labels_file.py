"""Follows a file of labels, so that a host can change its labels without restarting its agent."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from peer.tasks import Scope
from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import HOST_LABEL, join_labels
from tracker_raft.support.values import decoded, labels_of

LOOK_S: Final = 2.0
FILE_BYTES_MAX: Final = 1 << 16


def labels_in(text: str) -> dict[str, str]:
    """Return the labels of lines such as ``gpu=h200``, skipping empty lines and comments. Raises
    :class:`BadRequest`."""
    lines = (line.strip() for line in text.splitlines())
    labels = labels_of(",".join(line for line in lines if line and not line.startswith("#")))
    if HOST_LABEL in labels:
        raise BadRequest(f"{HOST_LABEL!r} is always the name of this host; use another key")
    return labels


class LabelsFile:
    """Holds the ``fixed`` labels together with those in ``path``, which win. Raises
    :class:`BadRequest` if the file is wrong or missing at first."""

    def __init__(
        self, path: Path, fixed: Mapping[str, str], on_event: Callable[[str], object]
    ) -> None:
        self._path, self._fixed, self._on_event = path.absolute(), fixed, on_event
        self.labels = self._seen = self._read()
        self._problem = ""

    def follow(self, scope: Scope, on_change: Callable[[Mapping[str, str]], object]) -> None:
        """Take a :meth:`step` whenever the file may have changed, until ``scope`` closes."""
        scope.on_changes(
            "agent-labels", partial(self.step, on_change), lambda: [self._path], LOOK_S
        )

    def step(self, on_change: Callable[[Mapping[str, str]], object], _now_s: float) -> float | None:
        """Read the labels file, and pass a change to ``on_change`` once two reads agree on it. A
        file that is being rewritten is empty for a moment, and the host would lose its
        placements."""
        before, self._seen = self._seen, self.labels
        try:
            self._seen, self._problem = self._read(), ""
        except BadRequest as error:
            if str(error) != self._problem:
                self._problem = str(error)
                self._on_event(f"{error}; this agent keeps its labels")
        if before == self._seen != self.labels:
            self.labels = self._seen
            on_change(self.labels)
            self._on_event(f"the labels have changed to: {join_labels(self.labels) or 'none'}")
        return LOOK_S if self._problem or self._seen != self.labels else None

    def _read(self) -> dict[str, str]:
        try:
            if not self._path.is_file():
                raise BadRequest("it is missing or no plain file; create it, even if empty")
            with self._path.open("rb") as file:
                data = file.read(FILE_BYTES_MAX + 1)
            if len(data) > FILE_BYTES_MAX:
                raise BadRequest(f"it has over {FILE_BYTES_MAX} bytes")
            labels = {**self._fixed, **labels_in(decoded(data))}
            join_labels(labels)  # together they may be too many
        except (OSError, BadRequest) as error:
            raise BadRequest(f"cannot use the labels file {self._path}: {error}") from error
        return labels
