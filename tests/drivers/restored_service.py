"""A service with one embedded tracker, which loses its latest changes to a restore."""

from __future__ import annotations

import shutil
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from unittest.mock import patch

from instances import Instances

from peer import Peer
from tracker_raft import new_secret, recover, restore, take_backup
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.raft.reconfiguration import history_keeper

NAME, STABLE = "models/a", "models/a@stable"


class RestoredService:
    """Publishes versions of :data:`NAME`. Each is a folder with the file ``text``, or that file."""

    def __init__(self, top: Path, ends: ExitStack, **settings) -> None:
        self.top, self._ends, self._numbers = top, ends, count()
        self._sources: dict[bytes, Path] = {}
        self.instances = Instances(top, secret=new_secret(), **settings)
        ends.callback(self.instances.close)
        self.start()
        self.publisher = self.peer()

    def start(self) -> None:
        with patch.object(history_keeper, "MEMBERS_WAIT_S", 0.0):
            (self.tracker,) = self.instances.found("a")
        self.client = self.tracker.client

    def peer(self, **options) -> Peer:
        """Return a peer with a key of its own, which outlasts the restore."""
        identity = self.top / "user"
        if not identity.exists():
            join_cluster(JoinToken.parse(self.tracker.invite("operator")), identity, "ann")
        return self._ends.enter_context(Peer(self.tracker.endpoints, identity=identity, **options))

    @property
    def options(self) -> tuple[str, ...]:
        """The options with which a command acts as those peers do."""
        return "--trackers", self.tracker.endpoints[0], "--identity", str(self.top / "user")

    def publish(self, text: str, *, folder: bool = True, tag: str | None = "stable", **options):
        source = self.top / f"source{next(self._numbers)}"
        source.mkdir()
        (source / "text").write_text(text)
        (source / "same").write_text("same")
        path = source if folder else source / "text"
        record = self.publisher.share(path, NAME, replace=True, tag=tag, **options).record
        self._sources[record.content] = path
        return record

    def back_up(self) -> None:
        take_backup(self.tracker, self.top / "saved")

    def restore(self) -> None:
        self.instances.lose_disk("a")
        (secret := self.top / "secret").write_text(self.instances.common["secret"])
        settings = {"one_node": True, "node": "a", "cluster": "second", "authorities": secret}
        restore(self.top / "saved", self.top / "a", **settings)
        self.start()
        self.reconnect()

    def fall_behind(self) -> None:
        """Keep the tracker's directory as that of a survivor which misses all later writes."""
        self.instances.stop("a")
        shutil.copytree(self.top / "a", self.top / "survivor")
        self.start()

    def recover(self) -> None:
        self.instances.lose_disk("a")
        (self.top / "survivor").rename(self.top / "a")
        recover(self.top / "a", force=True)
        self.start()
        self.reconnect()

    def reconnect(self) -> None:
        """Serve the restored versions again, without waiting for the old leases to end."""
        self.publisher.close()
        self.publisher = self.peer()
        for record in self.client.versions(NAME):
            self.publisher.share(self._sources[record.content], record.versioned)


def text_at(path: Path) -> str | None:
    with suppress(FileNotFoundError):
        return (path / "text" if path.is_dir() else path).read_text()
    return None
