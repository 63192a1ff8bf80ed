"""An operator who makes mistakes, as a seed draws them, and then follows the advice.

Each fault begins and ends with clusters that work. In between, :mod:`operated_trackers` judges
every look at the trackers. No draw depends on what a tracker does, so a seed tells one story.

Left out, as ``docs/safety.md`` does not promise them: a directory is never replaced by an older
copy, and none is emptied before all members have met.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import replace
from dataclasses import dataclass, field
from random import Random
from string import ascii_lowercase

from operated_trackers import ENDED, HOST, REFUSED, SERVES, Options, Program, Site, Tracker
from ports import free_port

LISTED, ADDED, TOKEN, SECRET = MODES = "listed", "added", "token", "secret"
"""How clusters begin: by one list; by ``--join HOST:PORT``; by join tokens; by one secret."""

GROW = r"add-node|--join"
REPLACE = r"replace-node|remove-node|remove it and add|invite|new (join )?token"
PUT_BACK = (
    r"aside|\bback\b|(right|own|another) (data )?directory|the directory of the cluster|--id "
)
OPTIONS = r"aside|without|remove|drop|omit|only one|not both|show-secret|out of the list"
"""Patterns for the remedies that the operator then applies."""
TRY_S = 1.0
"""How long a client asks while its cluster is away. A slow machine only makes that prove less."""


@dataclass(eq=False)
class Group:
    """The trackers that the operator means to be one cluster."""

    name: str
    mode: str
    prefix: str
    """Of its ids."""
    members: list[Tracker] = field(default_factory=list)
    secret: str = field(default="", repr=False)
    ids_used: int = 0

    @property
    def entries(self) -> tuple[tuple[str, str], ...]:
        return tuple(one.entry for one in self.members)

    def but(self, *trackers: Tracker) -> list[Tracker]:
        return [one for one in self.members if one not in trackers]


class Operator:
    def __init__(self, site: Site, seed: int, older: Program) -> None:
        self.site, self.older, self.random = site, older, Random(seed)
        self.mode, self.faults = mode_of(seed), faults_of(seed)
        self.groups: list[Group] = []
        self._names = iter(ascii_lowercase)
        self.nobody = tuple((f"x{n}", f"{HOST}:{free_port()}") for n in (1, 2, 3))
        """Members that never run."""

    def work(self) -> None:
        for fault in self.faults:
            self.site.note(f"-- {fault.__name__}")
            fault(self)
            for group in self.groups:
                self.check_whole(group)
        for tracker in self.site.trackers:
            log = tracker.log.read_text(errors="replace")
            assert not any(one.secret and one.secret in log for one in self.groups), "a leak"
        assert not self.site.complaints, "a refusal names no remedy"

    # -- draws -----------------------------------------------------------------------------------

    def maybe(self, chance: float = 0.5) -> bool:
        return self.random.random() < chance

    def shuffled(self, trackers: Sequence[Tracker]) -> list[Tracker]:
        return self.random.sample(trackers, len(trackers))

    def some(self, trackers: Sequence[Tracker]) -> list[Tracker]:
        return self.random.sample(trackers, self.random.randint(1, len(trackers)))

    def cluster(self, size: int | None = None, *, other_than: Group | None = None) -> Group:
        """A cluster that works, of one or three trackers. It is founded if there is none."""
        size = size or self.random.choice((1, 3, 3))
        fit = [one for one in self.groups if len(one.members) == size and one is not other_than]
        return self.random.choice(fit) if fit else self.found(size)

    # -- the right way ---------------------------------------------------------------------------

    def stop(self, *trackers: Tracker) -> None:
        self.site.stop(*trackers, kill=self.maybe())

    def start(self, *trackers: Tracker) -> None:
        for tracker in self.shuffled(trackers):
            self.site.start(tracker)

    def restart(self, tracker: Tracker, options: Options | None = None) -> None:
        self.stop(tracker)
        self.site.start(tracker, options)

    def command(self, group: Group, *words: str, but: Tracker | None = None) -> str:
        first = group.but(but)[0]
        if group.mode in (TOKEN, SECRET):
            return self.site.run(*words, "--data-dir", first.path)
        return self.site.run(*words, "--trackers", first.endpoint)

    def way_in(self, group: Group, but: Tracker | None = None) -> str:
        """A value for ``--join``."""
        if group.mode in (TOKEN, SECRET):
            return self.command(group, "invite", "--as", "tracker", but=but)
        return ",".join(one.endpoint for one in group.but(but))

    def newcomer(self, group: Group, program: Program | None = None) -> Tracker:
        group.ids_used += 1
        return self.site.new_tracker(group.name, f"{group.prefix}{group.ids_used}", program)

    def share_secret(self, group: Group) -> None:
        """Give all members the one configuration, for their next start."""
        for one in group.members:
            one.usual = Options(group.entries, secret=group.secret, secret_in_file=self.maybe())

    def found(self, size: int) -> Group:
        is_old = self.maybe(1 / 3)
        mode = TOKEN if is_old and self.mode == SECRET else self.mode
        program = self.older if is_old else None
        group = Group(next(self._names), mode, self.random.choice("nnnm"))
        self.groups.append(group)
        self.site.note(f"(cluster {group.name} is founded)")
        is_grown_by_list = is_old and mode == LISTED and size > 1 and self.maybe()
        at_once = size if mode in (LISTED, SECRET) and not is_grown_by_list else 1
        group.members += [self.newcomer(group, program) for _ in range(at_once)]
        if mode == SECRET:
            self._found_by_secret(group)
        else:
            for one in group.members:
                one.usual = Options(group.entries if mode == LISTED else (), secure=mode == TOKEN)
            self.start(*group.members)
        self.site.write(self.random.choice(group.members))
        if is_grown_by_list:
            self._grow_by_list(group, size)
        while len(group.members) < size:
            self.add(group, self.newcomer(group, program))
        self.check_whole(group)
        if is_old:
            self._upgrade(group)
        return group

    def _found_by_secret(self, group: Group) -> None:
        group.secret = self.site.run("new-secret")
        self.share_secret(group)
        *early, last = self.shuffled(group.members)
        self.start(*early)
        if early and self.maybe():
            self.restart(self.random.choice(early))
        assert not any(map(self.site.serves, early)), "founded before all members have met"
        self.site.start(last)
        if self.maybe():  # perhaps in the middle of the founding
            self.restart(self.random.choice(group.members))

    def _grow_by_list(self, group: Group, size: int) -> None:
        """The older release can do that, if the first tracker is the first to start."""
        group.members += [self.newcomer(group, self.older) for _ in range(size - 1)]
        first, *others = group.members
        for one in group.members:
            one.usual = Options(group.entries)
        self.restart(first)
        for one in others:
            self.site.start(one)
            self.site.write(one)

    def _upgrade(self, group: Group) -> None:
        for tracker in self.shuffled(group.members):
            tracker.program = self.site.program
            edited = self.maybe() and len(group.members) > 1
            self.restart(tracker, self.edited_list(group, tracker) if edited else None)
            self.check_whole(group)
        if self.mode == SECRET:
            group.mode = SECRET
            group.secret = self.site.run("show-secret", "--data-dir", group.members[0].path)
            self.share_secret(group)
            for tracker in self.shuffled(group.members):
                self.restart(tracker)
            self.check_whole(group)

    def add(self, group: Group, new: Tracker) -> None:
        """Add a tracker that is down and has an empty directory."""
        if group.mode == SECRET:
            self.site.start(new, Options((*group.entries, new.entry), secret=group.secret))
        else:
            new.usual = Options(join=self.way_in(group))
            self.site.start(new)
        self.admit(group, new)

    def admit(self, group: Group, new: Tracker) -> None:
        """Add a tracker that runs."""
        if group.mode != TOKEN:
            self.command(group, "add-node", new.endpoint)
        group.members.append(new)
        if group.mode == SECRET:
            self.share_secret(group)
        self.check_whole(group)

    def remove(self, group: Group, old: Tracker) -> None:
        self.command(group, "remove-node", old.node, but=old)
        group.members.remove(old)
        self.stop(old)
        if group.mode == SECRET:
            self.share_secret(group)
        self.check_whole(group)

    def check_whole(self, group: Group) -> None:
        """All members have met and vote, there are no others, and they have all writes."""
        site, ids = self.site, {one.node for one in group.members}
        site.write(self.random.choice(group.members))
        site.until_serving(group.members)
        histories = {one.disk.history for one in group.members}
        assert len(histories) == 1, f"the cluster has split: {histories}"

        def is_whole() -> bool:
            said = [site.status.get(one) for one in group.members]
            return all(said) and all(
                {row["node"]: row["votes"] for row in one["members"]} == dict.fromkeys(ids, True)
                and {one["node"], *one["links"]} == ids
                and one["members_settled"]
                and one["cluster_version"] == min(each["supports"][1] for each in said)
                and one["state_hash"] == said[0]["state_hash"]
                for one in said
            )

        site.until(is_whole, f"{group.members} are connected, the only voters, and in one state")

    # -- the wrong way ---------------------------------------------------------------------------

    def edited_list(self, group: Group, tracker: Tracker) -> Options:
        """Its options with a longer, a shorter or a disjoint list, or one with a member swapped."""
        others = tuple(one.entry for one in self.shuffled(group.but(tracker)))
        more = self.nobody[: self.random.randint(1, 3)]
        rest = self.random.choice([others + more, others[1:], (), more, others[1:] + more[:1]])
        return replace(tracker.usual, members=(tracker.entry, *rest))

    def judge(self, suspects: Sequence[Tracker], remedy: str) -> list[str]:
        """Wait for the outcome of each, and write wherever that is possible."""
        outcomes = [self.site.outcome(one) for one in suspects]
        for tracker, outcome in zip(suspects, outcomes, strict=True):
            if outcome == SERVES:
                self.site.write(tracker)
            else:
                self.site.expect_remedy(tracker, remedy)
        return outcomes

    def check_the_rest(self, group: Group, *absent: Tracker) -> None:
        """No refusal stops trackers that are a majority."""
        if 2 * len(rest := group.but(*absent)) > len(group.members):
            for tracker in rest:
                self.site.write(tracker)

    def expect_end(self, tracker: Tracker, remedy: str) -> None:
        site = self.site
        site.until(lambda: not tracker.runs or site.serves(tracker), f"{tracker} refuses to start")
        (outcome,) = self.judge([tracker], remedy)
        assert outcome == ENDED, f"{tracker} must refuse to start, and {outcome}"


# -- the faults ----------------------------------------------------------------------------------


def edits_the_lists(operator: Operator) -> None:
    """Members restart with other lists, in any order. The voters stay."""
    group = operator.cluster(3)
    edited = operator.some(group.members)
    stopped = group.members if operator.maybe() else edited
    operator.stop(*stopped)
    for tracker in operator.shuffled(stopped):
        operator.site.start(
            tracker, operator.edited_list(group, tracker) if tracker in edited else None
        )
        operator.check_the_rest(group, *(one for one in group.members if not one.runs))


def lists_more_for_a_lone_tracker(operator: Operator) -> None:
    """To grow, a cluster of one gets a list of three, and they start in any order."""
    site, group = operator.site, operator.cluster(1)
    (lone,), new = group.members, [operator.newcomer(group) for _ in range(2)]
    longer = replace(lone.usual, members=tuple(one.entry for one in (lone, *new)))
    operator.stop(lone)
    for tracker in operator.shuffled([lone, *new]):
        if tracker is lone and group.mode in (LISTED, ADDED) and all(one.runs for one in new):
            site.until_serving(new)  # a majority that has never met it
            if operator.maybe(3 / 4):
                site.write(new[0])
        site.start(tracker, longer)
    if group.mode == SECRET:
        site.write(lone)
        assert operator.judge(new, "add-node") == [REFUSED] * 2, "the new ones must wait"
        for tracker in new:
            operator.admit(group, tracker)
        return
    operator.expect_end(lone, GROW)
    site.start(lone)  # the new ones still list it
    site.write(lone)
    for tracker in new:
        if site.outcome(tracker) == SERVES:
            site.write(tracker)
    operator.stop(*new)
    for tracker in new:
        site.take_disk(tracker)
        operator.add(group, tracker)


def lists_a_newcomer(operator: Operator) -> None:
    """A further tracker starts as the first ones did. Later one of the four leaves."""
    group = operator.cluster(3)
    new = operator.newcomer(group)
    new.usual = Options((*group.entries, new.entry), "", group.mode == TOKEN, group.secret)
    operator.site.start(new)
    if group.mode == TOKEN:
        operator.expect_end(new, GROW)
        operator.add(group, new)
    else:
        assert operator.judge([new], "add-node") == [REFUSED], f"{new} must wait"
        operator.check_the_rest(group)
        operator.admit(group, new)
        operator.restart(new)
        operator.check_whole(group)
    operator.remove(group, operator.random.choice(group.members))


def gives_the_founder_a_token(operator: Operator) -> None:
    """``--join`` goes into the settings of all, perhaps before anybody has joined."""
    group = operator.cluster(operator.random.choice((1, 1, 3)))
    founder = next((one for one in group.members if not one.usual.join), group.members[0])
    operator.restart(founder, replace(founder.usual, join=operator.way_in(group)))
    if group.mode == SECRET:
        operator.expect_end(founder, OPTIONS)
        operator.site.start(founder)
    operator.check_whole(group)
    while len(group.members) < 3:
        operator.add(group, operator.newcomer(group))


def removes_the_token(operator: Operator) -> None:
    """Trackers that have joined restart without ``--join``, or without their secret."""
    group = operator.cluster(3)
    if not any(one.usual.join or one.usual.secret for one in group.members):
        operator.add(group, operator.newcomer(group))
        operator.remove(group, operator.random.choice(group.members[:-1]))
    edited = operator.some([one for one in group.members if one.usual.join or one.usual.secret])
    stopped = group.members if operator.maybe() else edited
    operator.stop(*stopped)
    for one in operator.shuffled(stopped):
        operator.site.start(one, replace(one.usual, join="", secret="") if one in edited else None)


def gives_a_foreign_token(operator: Operator) -> None:
    """A used tracker gets the ``--join`` or the secret of another cluster."""
    group = operator.cluster()
    other, tracker = operator.cluster(other_than=group), operator.random.choice(group.members)
    if group.mode == SECRET:
        operator.restart(tracker, replace(tracker.usual, secret=other.secret))
    else:
        operator.restart(tracker, replace(tracker.usual, join=operator.way_in(other)))
    if group.mode in (TOKEN, SECRET) or len(group.members) == 1:
        operator.expect_end(tracker, OPTIONS)
    else:
        operator.judge([tracker], OPTIONS)
    operator.check_the_rest(group, tracker)
    operator.check_whole(other)
    is_free = tracker.node not in dict(other.entries)
    if operator.maybe() and len(group.members) == 1 and is_free:  # it was meant to move
        operator.site.take_disk(tracker)
        operator.groups.remove(group)
        operator.add(other, tracker)
        if len(other.members) == 2:
            operator.add(other, operator.newcomer(other))
        else:
            operator.remove(other, operator.random.choice(other.members))
    else:
        operator.restart(tracker)


def empties_a_member(operator: Operator) -> None:
    """One of three loses its disk, and is replaced."""
    site, group = operator.site, operator.cluster(3)
    tracker = operator.random.choice(group.members)
    stopped = group.members if operator.maybe() else [tracker]
    operator.stop(*stopped)
    _, lost = site.take_disk(tracker)
    is_last = bool(tracker.usual.join)  # it needs a cluster that answers
    operator.start(*(one for one in stopped if not (is_last and one is tracker)))
    if is_last:
        site.start(tracker)
    operator.check_the_rest(group, tracker)
    (outcome,) = operator.judge([tracker], REPLACE)
    operator.check_the_rest(group, tracker)
    assert tracker.disk.history is not lost.history, f"{tracker} takes part after a loss of data"
    if group.mode == SECRET:
        assert outcome == REFUSED, f"{tracker} must wait, and {outcome}"
    else:
        operator.stop(tracker)
        site.take_disk(tracker)
        if group.mode == TOKEN:
            operator.remove(group, tracker)
            operator.add(group, tracker)
            return
        tracker.usual = Options(join=operator.way_in(group, but=tracker))
        site.start(tracker)
    operator.command(group, "replace-node", tracker.node, tracker.endpoint, but=tracker)


def empties_a_majority(operator: Operator) -> None:
    """Two of three start without their volumes, which are mounted later."""
    site, group = operator.site, operator.cluster(3)
    survivor, *emptied = operator.shuffled(group.members)
    is_late = operator.maybe()
    operator.stop(*emptied, *[survivor] * is_late)
    taken = [site.take_disk(one) for one in emptied]
    # With --join and nobody who answers, a tracker only waits for its time-out.
    started = [one for one in emptied if not (one.usual.join and is_late)]
    operator.start(*started)
    are_founders = all(one.usual == Options(group.entries) for one in emptied)
    if is_late:
        if are_founders:
            site.write(emptied[0])
        site.start(survivor)
    for tracker in started:
        if not tracker.usual.join and site.outcome(tracker) == SERVES:
            assert group.mode != SECRET, "a second cluster, although a listed member has its data"
            site.write(tracker)
    assert not site.serves(survivor), f"{survivor} has a majority with emptied members"
    operator.stop(*emptied)
    for tracker, disk in zip(emptied, taken, strict=True):
        site.put_disk(tracker, disk)
    operator.start(*emptied)


def starts_without_volumes(operator: Operator) -> None:
    """All members start without their volumes, which are mounted later. A client keeps running."""
    site, group = operator.site, operator.cluster()
    client = site.client_of(group.members)
    operator.stop(*group.members)
    taken = [site.take_disk(one) for one in group.members]
    members = () if group.mode == TOKEN else group.entries
    options = Options(members, secure=group.mode == TOKEN, secret=group.secret)
    started = group.members[:1] if group.mode == TOKEN else group.members
    for found in (False, True):
        for tracker in operator.shuffled(started):
            site.start(tracker, replace(options, found=found))
        if found:
            site.write(started[0])
        assert not client.is_served(TRY_S), "a client is served without its cluster"
        assert found or not any(map(site.serves, started)), "founded against the options"
        operator.stop(*started)
    for tracker, disk in zip(group.members, taken, strict=True):
        site.put_disk(tracker, disk)
    operator.start(*group.members)
    assert client.is_served(), "a client does not go on by itself"


def keeps_its_first_list(operator: Operator) -> None:
    """A member loses its disk, and starts with the secret and a list of itself. The others run, or
    start only after it has founded a cluster."""
    site, group = operator.site, operator.cluster(3)
    first, *others = operator.shuffled(group.members)
    client = site.client_of(group.members)
    secret = site.run("show-secret", "--data-dir", first.path)
    for is_late in (True, False):
        operator.stop(first, *others * is_late)
        site.take_disk(first)
        site.start(first, Options((first.entry,), secret=secret))
        if is_late:
            site.write(first)
            assert not client.is_served(TRY_S), "a client is served without its cluster"
            operator.start(*others)
        site.until(lambda: "replace-node" in first.said(), f"{first} names the remedy")
        assert not site.serves(first), f"{first} serves a cluster of its own"
        assert client.is_served(), "a client does not go on with the others"
    operator.command(group, "replace-node", first.node, first.endpoint, but=first)


def copies_a_directory(operator: Operator) -> None:
    """A member starts with a copy of the directory of another, in its cluster or in a second."""
    site, group = operator.site, operator.cluster(3)
    tracker = operator.random.choice(group.members)
    if operator.maybe():
        stopped = [source := operator.random.choice(group.but(tracker))]
    else:  # all of them, or they would take the copy for the original, which is then an older copy
        stopped = operator.cluster(other_than=group).members
        source = next((one for one in stopped if one.node == tracker.node), stopped[0])
    operator.stop(tracker, *stopped)
    own = site.take_disk(tracker)
    site.put_disk(tracker, site.copy_disk(source))
    if source in group.members:
        site.start(source)
    site.start(tracker)
    operator.judge([tracker], PUT_BACK)
    operator.check_the_rest(group, tracker)
    operator.stop(tracker)
    site.put_disk(tracker, own)
    operator.start(tracker, *(one for one in stopped if not one.runs))


def swaps_two_directories(operator: Operator) -> None:
    """Two trackers get each other's volumes, mostly under the same id in two clusters."""
    site, group = operator.site, operator.cluster(3)
    other = operator.cluster(other_than=group) if operator.maybe(3 / 4) else group
    second = operator.random.choice(other.members)
    candidates = operator.shuffled(group.but(second))
    pair = next((one for one in candidates if one.node == second.node), candidates[0]), second

    def swap() -> None:
        operator.stop(*pair)
        for tracker, disk in zip(pair, [site.take_disk(one) for one in pair[::-1]], strict=True):
            site.put_disk(tracker, disk)
        operator.start(*pair)

    swap()
    operator.judge(pair, PUT_BACK)
    for each in (group, other):
        operator.check_the_rest(each, *pair)
    swap()


def points_two_clusters_at_each_other(operator: Operator) -> None:
    """Members of two clusters list those of the other, instead of their own or besides them."""
    first = operator.cluster(3)
    second = operator.cluster(other_than=first)
    edited = {}
    for group, other in ((first, second), (second, first)):
        for tracker in operator.some(group.members):
            entries = dict(group.entries if operator.maybe() else ()) | dict(other.entries)
            entries |= [tracker.entry]
            edited[tracker] = replace(tracker.usual, members=tuple(entries.items()))
    operator.stop(*edited)
    for tracker in operator.shuffled([*edited]):
        operator.site.start(tracker, edited[tracker])
    operator.judge([*edited], f"{PUT_BACK}|{GROW}|--member")
    for group in (first, second):
        operator.check_the_rest(group, *edited)
    operator.stop(*edited)
    operator.start(*edited)


def shrinks_to_one(operator: Operator) -> None:
    """Two of three are removed. The last restarts with the options that it always had."""
    group = operator.cluster(3)
    last, *leaving = operator.shuffled(group.members)
    options = last.usual
    for tracker in leaving:
        operator.remove(group, tracker)
    operator.restart(last, options)
    operator.check_whole(group)
    for _ in leaving:
        operator.add(group, operator.newcomer(group))


FAULTS: tuple[Callable[[Operator], None], ...] = (
    edits_the_lists,
    lists_more_for_a_lone_tracker,
    lists_a_newcomer,
    gives_the_founder_a_token,
    removes_the_token,
    gives_a_foreign_token,
    empties_a_member,
    empties_a_majority,
    starts_without_volumes,
    copies_a_directory,
    swaps_two_directories,
    points_two_clusters_at_each_other,
    shrinks_to_one,
)


def mode_of(seed: int) -> str:
    return MODES[seed % len(MODES)]


def faults_of(seed: int) -> list[Callable[[Operator], None]]:
    """One shuffled deck is dealt to the seeds 0 to 3, the next to 4 to 7, and so on. So each such
    round has every mode and every fault. Two faults belong to every story with a secret."""
    deal, hand = divmod(seed, len(MODES))
    dealt = Random(deal).sample(FAULTS, len(FAULTS))[hand :: len(MODES)]
    of_secrets = [starts_without_volumes, keeps_its_first_list] if mode_of(seed) == SECRET else []
    return [*dict.fromkeys(dealt + of_secrets)]
