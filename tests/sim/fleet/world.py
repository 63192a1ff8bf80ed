"""The fleet: a clock, the trackers, hosts, and the operator who pushes and places."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from itertools import count

from peer.files.removal import remove
from peer.support.boundary import BOUNDARY
from tests.sim.fleet.checks import Checks
from tests.sim.fleet.host import Host
from tests.sim.fleet.origins import waiting_on
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.trackers import Client, Trackers
from tests.sim.fleet.versions import PIECE, version
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import NotFound
from tracker_raft.origins.protocol.placed_repos import BOUND_TO, SCHEME, repo_name

PUBLISHER = "publisher"
STEP_MIN_S, STEP_MAX_S = 0.5, 5.0
"""The clock jumps by an eighth of the time since the last event, within these bounds."""
SETTLE_S = 300.0
WALL_S = 1_700_000_000
"""What the wall clock shows at the start."""


class Publisher:
    """A source of all that it has pushed, until it leaves."""

    def __init__(self, fleet):
        self._fleet = fleet

    def offers(self, content, span=None):
        return True

    def send(self, content, span):
        return self._fleet.contents[content].piece(span)


class Fleet:
    """A context manager. ``directory`` is removed at the end."""

    def __init__(self, directory):
        self.directory, self._now_s = directory, 0.0
        self._wall_ns = count(WALL_S * 10**9, 1000)
        self.trackers = Trackers(self.now_s)
        self.operator = Client(self.trackers)
        self.hosts: dict[str, Host] = {}
        self.versions, self.contents = {}, {}
        """By ``NAME@vN``, and by content id."""
        self.wanted: dict[str, int] = {}
        """Copies of kept versions."""
        self.placed: dict[str, int] = {}
        """Copies by reference; 0: on all hosts that match."""
        self.tags: dict[str, str] = {}
        self.published: set[bytes] = set()
        """What the publisher serves."""
        self.at_origins = {}
        """The files at the origin of each bound name."""
        self.unpublished: set[str] = set()
        """The bound names that are placed, and that no host has published yet."""
        self.hub = {}
        """The files of each repository, as contents."""
        self.placed_repos: dict[str, str] = {}
        """The repositories by the names under which they are placed."""
        self.is_origin_away = False
        self.checks = Checks(self)
        self._patches = ExitStack()
        self._publisher, self._defects = Publisher(self), BOUNDARY.counts
        self._swarms = {}

    def __enter__(self):
        self._patches.enter_context(waiting_on(self.now_s))
        return self

    def __exit__(self, *_):
        with self._patches:
            for host in self.hosts.values():
                host.switch_off()
        remove(self.directory)

    # -- time -------------------------------------------------------------------------------------

    def now_s(self):
        return self._now_s

    def wall_ns(self):
        """For the times of files: no two are equal."""
        return next(self._wall_ns) + round(self._now_s * 10**9)

    def pass_time(self, seconds):
        self._now_s += seconds
        self.trackers.tick()

    def step(self, seconds=STEP_MIN_S):
        self.pass_time(seconds)
        for host in [*self.hosts.values()]:
            host.run()
            self._follow_bound_names()
            self.checks.after_turn(host)
        require(BOUNDARY.counts == self._defects, Promise.SOUND, "a task raised; see the log")
        self.checks.always()

    def run(self, seconds, until=lambda: False):
        """Returns whether ``until`` came to hold."""
        began_s = self._now_s
        while not until():
            if (passed_s := self._now_s - began_s) >= seconds:
                return False
            self.step(min(max(passed_s // 4 / 2, STEP_MIN_S), STEP_MAX_S))
        return True

    def settle(self, seconds=SETTLE_S, promise=Promise.CONVERGES):
        """Within this time all is as it was asked for."""
        if not self.run(seconds, lambda: not any(self.checks.lacking())):
            require(False, promise, f"after {seconds:.0f} s {next(self.checks.lacking())}")

    def heal(self):
        """All faults end."""
        for host in self.hosts.values():
            host.heal()
        self.is_origin_away = False
        self.trackers.deliver()

    # -- hosts ------------------------------------------------------------------------------------

    def join(self, peer, zone="x", **room):
        self.hosts[peer] = Host(self, peer, zone, **room)
        return self.hosts[peer]

    def lose(self, host):
        host.switch_off()
        del self.hosts[host.peer]

    def swarm(self, content):
        """Whom the trackers list, and whether as complete."""
        index, peers = self._swarms.get(content, (0, None))
        if index != self.trackers.index:
            peers = {one.peer: one.complete for one in self.operator.peers(content).peers}
            self._swarms[content] = self.trackers.index, dict(sorted(peers.items()))
        return self._swarms[content][1]

    def sources(self, content, asking):
        listed = self.swarm(content)
        hosts = (self.hosts.get(peer) for peer in listed if peer != asking.peer)
        found = [one.transfers for one in hosts if one and one.is_up]
        found += [self._publisher] * (PUBLISHER in listed)
        return [one for one in found if one.offers(content)]

    def id_of(self, manifest):
        return next(one.content for one in self.contents.values() if one.manifest == manifest)

    # -- the operator -----------------------------------------------------------------------------

    def _new_version(self):
        new = version(len(self.contents))
        self.contents[new.content] = new
        return new

    def push(self, name, copies=0, *, served=True):
        """A new version; returns ``NAME@vN``."""
        new = self._new_version()
        sizes = {"size": new.manifest.size, "manifest_bytes": len(new.manifest.encode())}
        self.operator.publish(name, content=new.content, piece_bytes=PIECE, replace=True, **sizes)
        versioned = self.resolve(name)
        self.versions[versioned] = new
        if served:
            self.published.add(new.content)
            SwarmClient(self.operator).join(
                PUBLISHER, "127.0.0.1:1", new.content, complete=True, lease_s=3600
            )
        if copies:
            self.wanted[versioned] = self.operator.keep(versioned, copies).wanted
        return versioned

    def place_bound(self, name):
        """Bind a name to new files at an origin, and place it on all hosts. Returns the files."""
        self.at_origins[name] = self._new_version()
        self.operator.bind_origin(name, f"https://origin.example/{name}")
        self.operator.place(name)
        self.unpublished.add(name)
        return self.at_origins[name]

    def _follow_bound_names(self):
        """Once a host has published a bound name, it is checked like any placed version."""
        for name in sorted(self.unpublished):
            with suppress(NotFound):
                record, files = self.operator.lookup(name), self.at_origins[name]
                require(record.content == files.content, Promise.HAS, f"{name} has other files")
                self.versions[record.versioned], self.placed[name] = files, 0
                self.unpublished.remove(name)

    def place_repo(self, repo, files=2):
        """Place a new repository of the Hub on all hosts. Returns the name of the placement."""
        self.hub[repo] = [self._new_version() for _ in range(files)]
        name = repo_name(SCHEME + repo)
        self.operator.bind_origin(name, BOUND_TO)
        self.operator.place(name)
        self.placed_repos[name] = repo
        return name

    def unpublish(self, versioned):
        """The publisher stops serving it."""
        if (content := self.versions[versioned].content) in self.published:
            self.published.remove(content)
            SwarmClient(self.operator).leave(PUBLISHER, content)

    def resolve(self, reference):
        return self.operator.lookup(reference).versioned

    def tag(self, versioned):
        name, _, number = versioned.partition("@v")
        self.operator.tag(name, "stable", int(number))
        self.tags[f"{name}@stable"] = versioned
        return f"{name}@stable"

    def place(self, reference, copies=0, **where):
        self.operator.place(reference, copies=copies or None, **where)
        self.placed[reference] = copies

    def unplace(self, reference):
        self.operator.unplace(reference)
        del self.placed[reference]

    def counted(self, versioned):
        """The hosts whose copies count."""
        return set(self.operator.copies(versioned).holders)
