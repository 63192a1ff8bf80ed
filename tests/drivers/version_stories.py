"""Short logs that meet the rules in which cluster versions differ.

Each story runs at every version, so it must bear refusals. It asserts nothing: its recorded hashes
say what each version does. A recorded story never changes; a new rule gets a new one.
"""

from machine_driver import Driver, content, join, publish

from tracker_raft.config import MachineLimits
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadCopies,
    ReadHeldCopies,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ReportFailures,
    ready_mark,
)
from tracker_raft.fleet.protocol.jobs import BeginJob, Withdraw
from tracker_raft.fleet.protocol.placements import (
    AddPlacement,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.rollouts import Preheat, ReportRunning, ReportSwitch, SkipHost
from tracker_raft.fleet.protocol.staging import CheckPush, CommitStage, EndStage, RenewStage, Stage
from tracker_raft.fleet.protocol.turns import ReadSwitches, RetryRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import (
    BindOrigin,
    ClaimPart,
    DescribeOrigin,
    KeepListing,
    ReleasePart,
    ReportPart,
)
from tracker_raft.protocol.access import Actor, AddToken, RenewKey, Revoke, UseToken
from tracker_raft.protocol.backups import NoteBackup
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import Lookup, Publish, Remove, Versions
from tracker_raft.protocol.namespaces import CloseNamespace, CreateNamespace, Grant
from tracker_raft.protocol.operation_list import parse
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import SetOwnRetention, SetRetention, Tag, Untag
from tracker_raft.protocol.signatures import Signature

STABLE, HOUR_MS, DAY_MS, WALL_MS = "m@stable", 3_600_000, 86_400_000, 1_700_000_000_000
STORIES, RISES = {}, {}


def story(first, **limits):
    """Register a story that runs at each cluster version from ``first`` on."""

    def register(function):
        def run(version):
            function(log := Story(version, **limits))
            return log.noted

        STORIES[function.__name__] = first, run
        return function

    return register


def rise(first):
    """Register a story that runs for each rise from the version ``first`` or a later one."""

    def register(function):
        def run(version, goal):
            function(log := Story(version), goal)
            return log.noted

        RISES[function.__name__] = first, run
        return function

    return register


class Story(Driver):
    def __init__(self, version, **limits):
        super().__init__(MachineLimits(**limits))
        self.noted, self.runs = [], {}
        self.raise_to(version, after_ms=1_000)

    def entry(self, *rows, at_ms=0):
        entry = pack_entry(at_ms, [pack_operation(*row) for row in rows], wall_ms=WALL_MS)
        return self.machine.apply(self.machine.applied + 1, entry)

    def raise_to(self, version, after_ms=0):
        body = {"op": "raise_version", "version": version}
        self.entry((0, 0, 0, body), at_ms=self.machine.time_ms + after_ms)

    def wait(self, *steps_ms):
        for step_ms in steps_ms:
            self.tick(self.machine.time_ms + step_ms)

    def write(self, *operations):
        for one in operations:
            self.run(one if isinstance(one, dict) else one.to_wire())

    def note(self, read, pick, actor=None):
        """Record the part of an answer that ``pick`` takes. Later releases may add to the rest."""
        try:
            self.noted.append(pick(self.machine.query(read, actor)))
        except P2PError as error:
            self.noted.append(error.code)

    def act_as(self, actor):
        self.session = self.ok({"op": "open_session", "by": actor})["session"]

    def restore_backup(self):
        self.machine = self.machine.for_new_cluster(10**6)
        self.session = self.open()

    def register(self, peers, host="", lease_ms=HOUR_MS, reports=()):
        for peer in peers:
            self.write(RegisterAgent(peer, host or peer, lease_ms=lease_ms, reports=reports))

    def report(self, peer, *labels, **more):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        self.write(ReportCopies(peer, revision, tuple(map(content, labels)), (), 1_000, **more))

    def hold(self, peer, label, **more):
        self.write(join(peer, label, complete=True, lease_ms=HOUR_MS))
        self.report(peer, label, **more)

    def push(self, label, tags=(), **more):
        """Agent a takes the one copy."""
        push = "m", content(label), 1
        self.write(Stage(*push, 10, 100, 524_288, tags, copies=1, **more))
        self.hold("a", label)
        self.write(CommitStage(*push, tags), EndStage(*push, True))

    def release(self, number):
        """Version N has the content of the label N."""
        if number > self.machine.counts()["versions"]:
            self.write(publish("m", str(number), replace=True))
        self.write(Tag("m", "stable", number))

    def has(self, number):
        try:
            return bool(self.query(Lookup(f"m@v{number}")))
        except NotFound:
            return False

    def say(self, peers, number, *steps, **more):
        for peer in peers:
            for step in steps:
                runs = self.runs[peer] = number if step == "done" else self.runs.get(peer, 0)
                said = peer, 1, STABLE, number, content(str(number)), step
                body = ReportSwitch(*said, previous=runs, runs=runs, **more).to_wire()
                self.write(body if self.machine.version >= 6 else body | {"op": "turn"})
                if step == "done" and self.has(number):
                    (file,) = self.query(Lookup(f"m@v{number}"))["files"]
                    mark = ready_mark(STABLE, FileRecord.from_wire(file))
                    self.hold(peer, str(number), ready=mark)

    def serve(self, peers, at_once=1, **placement):
        """These hosts run v1, and v2 is released."""
        self.register(peers)
        self.release(1)
        self.write(AddPlacement(STABLE, at_once=at_once, **placement))
        self.say(peers, 1, "ask", "done")
        self.release(2)

    def lose(self, peer):
        self.register(peer, lease_ms=1_000)
        self.wait(1_000)


def user(name):
    return Actor("publisher", name, content(name).hex(), "10.0.0.7")


# -- formats and sessions -------------------------------------------------------------------------


@story(1)
def publishes(log):
    rows = [("publish", name, content(name), 10, 100, 524_288) for name in "ab"]
    for bodies in (rows, [publish("c", "c"), publish("d", "d")]):
        log.entry(*[(log.session, log.seq + n, 1, one) for n, one in enumerate(bodies, 1)])
        log.seq += 2
    log.note(NextVersions(("a",)), lambda found: found.get("meta"))
    log.noted += (blocks := [*log.machine.snapshot()])
    log.machine = TrackerMachine.restore(blocks)
    log.write(Remove("c"))


@story(1)
def removed_name_is_published_again(log):
    log.write(publish("a", "old"), Remove("a"), publish("a", "new"), publish("a", "new"))
    log.note(NextVersions(("a",)), lambda found: found.get("conditions"))
    log.write({"op": "remove", "name": "a", "listed": (1,)})
    log.write(publish("b", "new"))
    log.write({"op": "remove", "name": "b@v1", "expected_content": content("old")})


@story(1)
def founding_is_proposed(log):
    log.entry((0, 0, 0, {"op": "raise_version", "version": log.machine.version, "founding": 7}))


@story(1, session_skip_max=10, session_reply_units_max=2)
def session_limits(log):
    log.write({"op": "open_session", "secret_hash": content("secret"), "by": user("ann")})
    for seq, low in ((1, 1), (2, 1), (3, 1), (1, 1), (50, 50)):
        log.raw(log.session, seq, low, join(f"p{seq}", "x"))


@story(1, memberships_max=2)
def full_swarms(log):
    log.write(*(join("a", label) for label in "xyz"))


@story(1)
def many_leases_end(log):
    log.entry(*[(log.session, n, n, join(f"p{n}", "x")) for n in range(1, 1_003)])
    log.wait(1_000, 0)


@story(1)
def operations_without_fields(log):
    """One that comes too early has another refusal."""
    names = """publish_many tag untag set_retention add_token place bind_origin report_agent
        register_agent report_copies release_copies keep drain bind_hash sign_publishers
        report_failures stage renew_stage commit_stage end_stage turn retry_rollout report_switch
        report_running skip_host preheat bind_stream set_own_retention join_many begin_backup
        begin_job"""
    log.write(*({"op": name} for name in names.split()))


@story(1)
def later_fields(log):
    """Each has an invalid value, which only a version that reads the field refuses."""
    x = content("x")
    for operation, fields in (
        (Publish("m", x, 10, 100, 524_288), "meta clear_meta expected_newest gives_up"),
        (ReportSwitch("a", 1, "m", 1, x, "ask"), "no_command lagging"),
        (Stage("m", x, 1), "keep inherited job existing without_copies"),
        (CommitStage("m", x, 1), "keep guards job parent without_copies behind"),
        (EndStage("m", x, 1), "job"),
        (KeepVersion("m"), "check inherited"),
        (ReportCopies("a", 1), "can_check checked"),
        (ReleaseCopies("a", (x,)), "room_for last_resort"),
        (SetRetention(2), "trim"),
        (NoteBackup(1), "index"),
    ):
        if operation.declared.since <= log.machine.version:
            log.write(*(operation.to_wire() | {field: 1.5} for field in fields.split()))


@story(2)
def later_values(log):
    log.write(publish("m", "1"), Tag("m", "1.0", 1))
    log.write(AddPlacement("m", "gpu=H 200"), AddPlacement("m", at_once=1))
    log.note(ReadSwitches(), bool)
    log.write(AddPlacement("m"), Remove("m"))
    log.note(ReadPlacements(), lambda found: [o.get("pending") for o in found["placements"]])


@rise(8)
def repeat_with_a_later_field(log, goal):
    log.write(body := NoteBackup(1, index=1).to_wire())
    log.raise_to(goal)
    log.raw(log.session, log.seq, log.seq, body)


# -- keys -----------------------------------------------------------------------------------------


@story(3, keys_max=3)
def keys_expire(log):
    log.act_as(user("ann"))
    for name in ("ann", "bob"):
        log.write(RenewKey(user(name).key, "publisher", name))
    log.write(CreateNamespace("team"), Revoke(user("ann").key))
    for _ in range(12):
        log.wait(100 * DAY_MS)
        log.write(RenewKey(user("eve").key, "publisher", "eve"))
        log.write(RenewKey(user("fay").key, "publisher", "fay"))


@story(3)
def late_renewal(log):
    log.write(RenewKey(user("ann").key, "publisher", "ann"))
    log.wait(log.machine.key_left_ms(user("ann").key) + 2 * DAY_MS)
    log.write(RenewKey(user("bob").key, "publisher", "bob"))


def join_by(log, name, line):
    log.write(AddToken(content(line), "publisher"))
    log.write(UseToken(content(line), user(name).key, name))


def close_to_all_but(log, line):
    log.act_as(user("ann"))
    log.write(CreateNamespace("m"), CloseNamespace("m"))
    log.write(Grant("m", content(line).hex(), "reader"))


@story(4)
def role_of_a_join_line(log):
    close_to_all_but(log, "readers")
    log.write(publish("m", "1"), KeepVersion("m"))
    for line in ("others", "readers"):
        log.wait(100, 100)
        join_by(log, "bob", line)
        log.note(Lookup("m"), bool, user("bob"))


@rise(6)
def role_of_a_join_line_begins(log, goal):
    """Host a runs v2. Host b lacks it, and is a member only by its line."""
    close_to_all_but(log, "readers")
    log.serve("a")
    join_by(log, "bob", "readers")
    first = log.session
    log.write(Grant("m", "bob", "reader"))
    log.act_as(user("bob"))
    log.register("b")
    log.say("b", 2, "ask", "failed")
    log.write(ReportRunning("b", 1, STABLE, runs=1))
    log.session = first
    log.release(1)
    log.release(2)
    log.write(Grant("m", "bob", ""))
    log.raise_to(goal)


# -- retention and pushes -------------------------------------------------------------------------


@story(2)
def retention_is_lowered(log):
    log.write(*(publish("m", label, replace=True) for label in "12345"))
    log.write(*(Tag("m", f"t{number}", 1) for number in range(9)))
    for operation in (SetRetention(2), SetRetention(2), publish("m", "6", replace=True)):
        log.write(operation)
        log.wait(100)


@story(7)
def retention_takes_two_slices(log):
    log.write(*(publish(name, f"{name}{n}", replace=True) for name in "abcdef" for n in range(16)))
    log.write(SetRetention(1), SetRetention(1))


@story(2, versions_per_name_max=2)
def all_versions_have_tags(log):
    for number in (1, 2, 3):
        log.write(publish("m", str(number), replace=True), Tag("m", f"t{number}", number))


@story(6)
def retention_meets_a_rollout(log):
    log.serve("a", at_once=0)
    log.say("a", 2, "ask", "done")
    log.write(SetRetention(1))
    for number in (3, 4):
        log.release(number)


@story(6)
def last_copies_are_evicted(log):
    """Versions 1 and 2 were good, and v3 is released."""
    log.serve("a")
    log.say("a", 2, "ask", "done")
    log.release(3)
    log.say("a", 3, "ask", "failed")
    log.hold("a", "3")
    log.write(Stage("m", content("fix"), 1, copies=1))
    log.write(ReleaseCopies("a", tuple(map(content, "123"))))


@story(6)
def retention_meets_hosts_without_turns(log):
    log.serve("ab", at_once=0)
    log.say("a", 2, "ask", "done")
    log.write(SetRetention(1))
    for number in (3, 4):
        log.release(number)


@story(3)
def backup_is_restored(log):
    log.write(publish("m", "1"), SetRetention(1, 1_000), NoteBackup(1))
    log.write(publish("m", "2", replace=True))
    log.restore_backup()
    log.wait(100)


@rise(8)
def restored_cluster_rises(log, goal):
    backup_is_restored(log)
    log.raise_to(goal)


@story(5)
def pushes_follow_each_other(log):
    log.register("a")
    log.push("1", ("stable",))
    log.push("2", ("stable",), base=content("1"))
    log.push("2", ("stable",), began=1)
    log.note(CheckPush("m", copies=1, base=content("1")), lambda found: found.get("bases"))
    log.write(*(Stage("m", content(f"p{number}"), 1, copies=1) for number in range(17)))


@story(5)
def slow_push_is_overtaken(log):
    log.register("a")
    log.push("1", ("stable",))
    slow = "m", content("slow"), 2
    stage = Stage(*slow, 10, 100, 524_288, ("stable",), copies=1)
    for label in "12":  # the first of these changes nothing
        log.write(stage.to_wire() | {"anew": True}, RenewStage(*slow))
        log.push(label, ("stable",))
        log.hold("a", "slow")
        log.write(CommitStage(*slow, ("stable",)))
        log.wait(30_000)
        log.write(stage)
    log.push("3", ("stable",), began=1)
    log.wait(31 * DAY_MS)


@story(7)
def push_is_repeated_after_its_rollout(log):
    log.serve("a")
    log.say("a", 2, "ask", "done")
    push = "m", content("3"), 1
    log.write(stage := Stage(*push, 10, 100, 524_288, ("stable",), copies=1))
    log.hold("a", "3")
    log.write(CommitStage(*push, ("stable",)).to_wire() | {"bare_job": -1}, EndStage(*push))
    log.say("a", 3, "ask", "done")
    log.push("4", ("stable",))
    log.write(stage, Tag("m", "stable", 3))
    log.write(publish("m", "1", replace=True) | {"expected_newest": 4})


@story(9)
def published_job_begins_again(log):
    push, terms = ("m", content("1"), 1), {"job": content("job"), "without_copies": True}
    log.write(begin := BeginJob("m", terms["job"]))
    log.write(Stage(*push, 10, 100, 524_288, **terms), CommitStage(*push, **terms), begin)


@story(6)
def way_back_gives_way(log):
    log.write(SetRetention(1))
    log.serve("a")
    log.say("a", 2, "ask", "done")
    log.write(publish("m", "3", replace=True), Tag("m", "stable", 3))
    for label in "12":
        log.write(ReleaseCopies("a", (content(label),), content("3"), last_resort=True))


@story(2)
def undo_signs_for_the_bare_name(log):
    log.write(publish("m", "1"), Tag("m", "stable", 1).to_wire() | {"pointers": 1.5})


@story(8)
def gone_host_ran_an_old_version(log):
    log.write(SetRetention(1))
    log.serve("ab")
    log.register("b", lease_ms=10_000)
    log.wait(20_000, 100_000)
    log.say("a", 2, "ask", "done")
    for number in (3, 4):
        log.write(publish("m", str(number), replace=True), Tag("m", "stable", number))
        log.say("a", number, "ask", "done")
    log.write(ReleaseCopies("a", (content("1"),), content("4"), last_resort=True))


@story(8)
def push_needs_room(log):
    log.write(SetRetention(1))
    log.serve("a")
    log.write(publish("d", "cache"))
    log.hold("a", "cache")
    log.say("a", 2, "ask", "done")
    log.write(publish("m", "3", replace=True), Tag("m", "stable", 3))
    log.hold("a", "3")
    log.write(Stage("m", content("4"), 1, 10, 100, 524_288, copies=1))
    for goal in (3, 2):  # the second undoes the release
        log.write(Tag("m", "stable", goal))
        for label in ("cache", "3", "1"):
            asked = ReleaseCopies("a", (content(label),), content("4"), last_resort=True)
            log.write(asked, ReleaseCopies("a", (content(label),)))
    log.write(asked.to_wire() | {"only_duplicates": 1.5})


@story(8)
def tags_are_younger_than_the_backup(log):
    log.register("a")
    log.write(SetRetention(1), NoteBackup(1))
    for label in "123":
        log.push(label, (f"r{label}",))
        log.write(Untag("m", f"r{label}"))


@story(2)
def versions_have_no_peer(log):
    log.write(*(publish(name, name + n, replace=True) for name in "ab" for n in "12"))
    log.write(Tag("a", "stable", 1), SetRetention(None, 1_000, 2_000))
    log.wait(*[1_000] * 4)


@story(3)
def origin_is_read(log):
    log.write(BindOrigin("o", "https://example.com/o"))
    fence = log.ok(ClaimPart("o", "a").to_wire())["fence"]
    log.write(DescribeOrigin("o", "a", fence, content("draft"), 1, 9, 4, 2))
    for peer in "abc":
        claim = log.ok(ClaimPart("o", peer, content("draft")).to_wire())
        part = "o", peer, claim["part"], claim["fence"]
        log.write(ReportPart(*part, hashes=content("piece")))
        log.write(ReleasePart(*part, changed=peer == "c"))
        log.wait(7_000)
    log.write(BindOrigin("o", "https://example.com/other"), publish("o", "1"))


@story(4)
def copy_is_not_served(log):
    log.register("ab")
    log.write(publish("m", "1"), KeepVersion("m"))
    log.report("a", "1")
    log.hold("b", "1")
    log.noted.append(log.machine.placements.counts_served_copies_of("a"))
    log.write(RegisterAgent("b", "b", run=2))


@rise(4)
def copy_ceases_to_count(log, goal):
    copy_is_not_served(log)
    log.wait(100, 100)
    log.raise_to(goal)


@rise(3)
def placed_copies(log, goal):
    log.write(publish("m", "1"), *(ReportAgent(peer, peer) for peer in "abc"))
    log.write(AddPlacement("m", copies=2))
    log.raise_to(goal)


@story(4)
def slow_and_silent_copies(log):
    log.register("abcdefg")
    for peer in "abcdefg":
        log.report(peer, can_check=True)
    for label, percents in (("1", (1, 2, 3, 99)), ("2", ()), ("3", (1, 1, 1))):
        log.write(publish("m", label, size=10**9, replace=True), KeepVersion("m"))
        log.write(join("source", label, complete=True, lease_ms=HOUR_MS))
        first, second, *_ = chosen(log)
        log.wait(1_000)
        log.hold(first, label, can_check=True)
        for percent in percents:
            log.register(second, reports=((content(label), "fetching", percent, 1_000, ""),))
            log.wait(2_000)
        log.wait(20_000)
        for spare in sorted({*chosen(log)} - {first, second}):
            log.hold(spare, label, can_check=True)
    log.wait(600_000)


def chosen(log):
    return sorted(one["peer"] for one in log.query(ReadCopies("m"))["hosts"])


# -- the history of each reference ----------------------------------------------------------------


def job(log, label, parent, tags=("stable",), *, is_killed=False, **terms):
    """A job builds on the version ``parent``, whose label is its number."""
    push, both = ("m", content(label), 1), {"job": content(f"job {label}")}
    log.write(BeginJob("m", both["job"]))
    log.write(Stage(*push, 10, 100, 524_288, tags, copies=1, base=content(str(parent)), **both))
    log.hold("a", label)
    log.write(CommitStage(*push, tags, parent=parent, **both, **terms))
    log.write(EndStage(*push, not is_killed, **both))


def has_a_good_version(log):
    log.register("a")
    log.push("1", ("stable",))
    log.write(AddPlacement(STABLE, at_once=1))
    log.say("a", 1, "ask", "done")


def note_versions(log):
    log.note(Versions("m"), lambda found: [one["version"] for one in found["files"]])


def signed(version, time_ms):
    """The trackers verify no signature."""
    return Signature(time_ms, bytes(16), bytes(32), version, bytes(64)).packed()


@story(9)
def operations_of_version_10_without_fields(log):
    log.write({"op": "withdraw"}, {"op": "keep_listing"})


@story(9)
def fields_of_histories(log):
    commit = CommitStage("m", content("x"), 1).to_wire()
    log.write(*(commit | {one: 1.5} for one in ("bare_job", "provisional", "spares", "takes_out")))


@story(9)
def retention_spares_provisional_versions(log):
    """Twelve jobs build on each other, and none of their releases completes."""
    has_a_good_version(log)
    for number in range(2, 14):
        job(log, str(number), number - 1, is_killed=True, provisional=True, keep=1)
        note_versions(log)


@story(9)
def job_withdraws_its_version(log):
    has_a_good_version(log)
    log.write(Tag("m", "old", 1))
    job(log, "2", 1, ("old", "stable"), is_killed=True, provisional=True)
    log.say("a", 2, "ask", "failed")
    log.write(Withdraw("m", 9, content("9")), Withdraw("m", 2, content("other"), 1))
    log.write(Withdraw("m", 2, content("2"), 1, "stable", 1), Tag("m", "stable", 1))
    guards = ("old", content("2")), ("stable", content("1"))
    job(log, "3", 1, ("old", "stable"), guards=guards, behind=("old",))
    log.write(Tag("m", "stable", 2))


@story(9)
def push_without_a_base_withdraws_its_version(log):
    has_a_good_version(log)
    push = "m", content("2"), 1
    log.write(Stage(*push, 10, 100, 524_288, ("stable",), copies=1))
    log.hold("a", "2")
    log.write(CommitStage(*push, ("stable",), provisional=True))
    log.write(Withdraw("m", 2, content("2"), 1, "stable", 1), Tag("m", "stable", 1))
    log.write(publish("m", "1", replace=True) | {"expected_newest": 2})


@story(9)
def job_takes_out_an_earlier_change(log):
    has_a_good_version(log)
    job(log, "2", 1, is_killed=True, provisional=True)
    job(log, "3", 2, ("other",), spares=(2,))
    job(log, "4", 2, provisional=True, takes_out=(2,))
    log.write(BeginJob("m", content("job 2")))
    job(log, "5", 4)  # it relies on all earlier changes
    job(log, "6", 5, provisional=True, takes_out=(4,))


@story(9)
def tagged_job_passes_the_work_of_the_bare_name(log):
    has_a_good_version(log)
    job(log, "2", 1, (), guards=(("", content("1")),))
    for bare_job in (None, 0, 2):
        job(log, "3", 1, bare_job=bare_job)
        note_versions(log)


@story(9)
def push_is_finished_by_its_rollout(log):
    log.serve("a")
    log.say("a", 2, "ask", "done")
    push = "m", content("3"), 1
    log.write(stage := Stage(*push, 10, 100, 524_288, ("stable",), copies=1))
    log.hold("a", "3")
    log.write(CommitStage(*push, ("stable",)), EndStage(*push))
    log.say("a", 3, "ask", "done")
    log.push("4", ("stable",))
    log.write(stage, CommitStage(*push, ("stable",)))


@story(9)
def bare_name_retreats(log):
    """The undone v2 gives way to a push that has seen it as the newest version."""
    log.write(SetRetention(1))
    log.register("a")
    log.release(1)
    log.write(AddPlacement(STABLE, at_once=1))
    log.say("a", 1, "ask", "done")
    log.write(publish("m", "2", replace=True, signature=signed(2, 20)), Tag("m", "stable", 2))
    log.hold("a", "2")
    log.say("a", 2, "ask", "failed")
    log.write(Tag("m", "stable", 1, pointers=(signed(1, 20), signed(1, 19))))
    push = "m", content("3"), 1
    log.write(Stage(*push, 10, 100, 524_288, copies=1))
    for only_duplicates in (True, False):
        log.write(ReleaseCopies("a", (content("2"),), content("3"), True, only_duplicates))
        note_versions(log)
    log.hold("a", "3")
    log.write(CommitStage(*push, expects="m", expected=2))
    note_versions(log)


@story(9)
def listings_are_kept(log):
    log.write(*(publish(name, name) for name in "ab"))
    log.write(*(KeepListing(name, content(name)) for name in "abc"), Remove("b"))
    log.write(KeepListing("a", content("other")), KeepListing("a"))


# -- rollouts -------------------------------------------------------------------------------------


@story(5)
def limits_of_two_placements(log):
    log.serve("ab")
    log.write(AddPlacement(STABLE, "host=a", at_once=2))
    log.say("a", 2, "ask", "failed")
    log.write(AddPlacement(STABLE))
    log.release(1)
    log.write(AddPlacement(STABLE), EndPlacement(STABLE, "host=a"))


@story(6)
def host_is_renamed_or_replaced(log):
    log.serve("ab")
    log.register("a", host="renamed")
    log.register("c", host="b")
    log.noted.append(log.machine.placements.assignments("a").get("releases"))
    log.note(ReadRollout(STABLE), lambda found: found.get("undo"))


@story(6)
def server_recovers(log):
    log.serve("ab", at_once=0)
    log.say("a", 2, "ask", "failed")
    log.write(ReportRunning("a", 1, STABLE, runs=2))


@story(6)
def disk_hangs_in_a_turn(log):
    log.serve("ab")
    log.say("a", 2, "ask")
    log.register("a", reports=((content("2"), "failed", 0, 0, "the disk has not answered"),))


@story(6)
def failures_have_codes(log):
    log.serve("ab", at_once=2)
    log.say("ab", 2, "ask")
    log.say("b", 2, "failed")
    codes = {"codes": ((content("2"), "disk_hangs"),)}
    said = ReportAgent("a", "a", reports=((content("2"), "failed", 0, 0, "stuck"),)).to_wire()
    log.write(said | codes, ReportFailures("a", ((content("2"), "stuck"),)).to_wire() | codes)
    log.noted.append(log.machine.placements.says_nothing_new(parse(said | codes), None))
    log.note(ReadRollout(STABLE), lambda found: [one.get("code") for one in found["hosts"]])


@story(6)
def drained_hosts(log):
    log.serve("abcd", at_once=2)
    log.say("ab", 2, "ask")
    log.write(Drain("a"), Drain("b"))
    log.lose("a")
    log.say("b", 2, "failed", down=True)
    log.release(3)
    log.say("c", 3, "ask", "failed")
    log.lose("d")
    log.write(Drain("c"), Drain("d"))
    log.release(4)


@story(6)
def new_servers(log):
    log.serve("abc", at_once=2)
    log.say("a", 2, "ask", "failed", down=True)
    log.release(3)
    log.say("b", 3, "ask", "done")
    log.release(1)
    log.register("def")
    log.say("def", 1, "ask")
    log.say("d", 1, "done")


@story(6)
def releases_overtake_hosts(log):
    log.serve("ab", at_once=2)
    log.say("ab", 2, "ask")
    log.release(3)
    log.say("a", 2, "done")
    log.say("a", 3, "ask", "done")
    log.say("b", 2, "done")
    log.say("b", 3, "ask")
    log.release(4)
    log.say("b", 3, "failed", down=True)
    log.say("b", 4, "ask", "failed", message="it crashed")
    log.write(RetryRollout(STABLE))
    log.say("b", 4, "ask")


@story(6)
def superseded_version_is_loaded(log):
    log.serve("a")
    for number, end in ((2, "done"), (3, "failed")):
        log.say("a", number, "ask")
        log.release(number + 1)
        log.say("a", number, end, message="it has ended")


@story(6)
def tag_moves_twice_in_one_entry(log):
    log.serve("a")
    log.say("a", 2, "ask", "failed")
    log.entry(*[(log.session, 100 + n, 100, Tag("m", "stable", n).to_wire()) for n in (1, 2)])


@story(6)
def skipped_host_is_drained(log):
    log.serve("ab")
    log.say("a", 2, "ask", "failed", down=True)
    log.write(SkipHost(STABLE, "a"))
    log.lose("a")
    log.write(Drain("a"))


@story(6)
def failed_host_without_a_limit_is_drained(log):
    log.serve("ab", at_once=0)
    log.say("a", 2, "ask", "failed")
    log.write(Drain("a"))


@story(6)
def first_server_appears(log):
    log.register("a")
    log.release(1)
    log.write(AddPlacement(STABLE, at_once=1))
    log.say("a", 1, "ask", "done", no_command=True)
    log.release(2)
    log.say("a", 2, "ask")
    log.note(ReadRollout(STABLE), lambda found: found.get("undo"))


@story(9)
def fields_of_servers(log):
    running = ReportRunning("a", 1, "m").to_wire()
    log.write(*(running | {field: 1.5} for field in ("presence", "programs", "left")))
    log.write(AddPlacement("m").to_wire() | {"soak_ms": 1.5})


@story(9)
def percentage_beside_hosts_without_servers(log):
    log.serve("abcd", at_once=0, at_once_percent=50)
    log.say("cd", 2, "ask", no_command=True)


@story(9)
def lost_host_is_unplaced(log):
    log.serve("a")
    log.say("a", 2, "ask", "failed", down=True)
    log.write(AddPlacement(STABLE, "pool=new", at_once=1))
    log.write(Preheat(STABLE))


@story(9)
def rollback_beside_a_gone_server(log):
    log.serve("ab")
    log.say("ab", 2, "ask", "done")
    log.lose("b")
    log.write(Tag("m", "stable", 1))
    log.say("a", 1, "ask", "done")
    log.write(Tag("m", "stable", 2))


@story(9)
def agent_keeps_restarting_in_its_turn(log):
    log.serve("a")
    log.say("a", 2, "ask")
    log.write(*(RegisterAgent("a", "a", run=run) for run in (2, 3, 4)))


@story(9)
def releases_complete_without_servers(log):
    log.serve("a")
    log.write(SetOwnRetention("m", 1))
    for number in (2, 3, 4, 5):
        log.release(number)
        log.say("a", number, "ask", "done", no_command=True)


@story(9)
def soak_outlasts_its_placement(log):
    log.serve("a", soak_ms=5_000)
    log.write(AddPlacement(STABLE, "host=a"), AddPlacement(STABLE, "host=b", soak_ms=0))
    for on in ("host=b", ""):
        log.write(EndPlacement(STABLE, on))


@story(9)
def servers_come_and_go(log):
    log.serve("abc")
    log.write(ReportRunning("b", 1, STABLE, runs=1, presence="absent", left="chat.py"))
    log.say("a", 2, "ask", "failed", down=True, presence="crashing", programs="chat.py")
    log.register("d")
    log.write(ReportRunning("d", 1, STABLE, presence="waiting", programs="chat.py"))
    log.release(3)
    log.say("dcb", 3, "ask", "done", presence="serving", programs="chat.py")


@story(9)
def new_server_meets_two_lost_ones(log):
    log.serve("abc", at_once=2)
    log.say("ab", 2, "ask")
    log.say("ab", 2, "failed", down=True)
    log.release(1)
    log.register("d")
    log.say("d", 1, "ask", "done")


@story(5)
def another_host_has_the_release(log):
    log.serve("a", copies=1)
    log.register("b")
    log.hold("b", "2")
    log.register("a", reports=((content("2"), "failed", 0, 0, "no room"),))
    log.wait(100, 100)


@story(7)
def releases_are_given_up(log):
    log.serve("a")
    log.write(*(Tag("m", "stable", 1, gives_up=number) for number in (1, 2)))
    log.release(3)
    log.say("a", 3, "ask", "done")
    log.write(Tag("m", "stable", 1, gives_up=4))


@story(6)
def rollout_is_restored(log):
    log.serve("abc", at_once=2)
    log.say("ab", 2, "ask")
    log.say("a", 2, "failed", down=True)
    log.restore_backup()
    log.register("c")
    log.wait(60_000, 2 * HOUR_MS, 0)


@rise(5)
def halted_rollout(log, goal):
    log.serve("abc", copies=3)
    log.say("a", 2, "ask", "failed")
    log.say("b", 2, "ask")
    log.raise_to(goal)


@rise(6)
def undone_release(log, goal):
    log.serve("a")
    log.say("a", 2, "ask", "done")
    log.release(1)
    log.say("a", 1, "ask", "done")
    log.raise_to(goal)


@rise(5)
def last_awaited_host_goes_with_the_rise(log, goal):
    log.serve("ab")
    log.say("a", 2, "ask", "done")
    log.register("b", lease_ms=1_000)
    log.raise_to(goal, after_ms=1_000)


@rise(9)
def placed_agents_hear_of_the_rise(log, goal):
    log.serve("ab")
    log.machine.placements.take_affected()
    log.raise_to(goal)
    log.noted.append("a" in log.machine.placements.take_affected())


# -- entries without a bound on their work --------------------------------------------------------


def fleet(count):
    return [f"p{number:03}" for number in range(count)]


def outlives_a_namesake(log, peer):
    """The agent's row says that it may be replaced, until the next review of that row."""
    log.write(RegisterAgent(f"{peer}-twin", peer, "pool=other", lease_ms=HOUR_MS))
    log.wait(1_000)
    log.write(ReportAgent(peer, peer, lease_ms=HOUR_MS))


@story(9)
def woken_agent_is_reviewed(log):
    log.serve("a", copies=1)
    outlives_a_namesake(log, "a")
    log.write(ReportFailures("a", ((content("2"), "no source"),)))


@story(9)
def chosen_agent_is_reviewed_with_a_release(log):
    log.serve("a", copies=1)
    outlives_a_namesake(log, "a")
    log.release(3)


@story(9)
def leaving_host_is_reviewed_with_each_report(log):
    log.serve("a", copies=1)
    log.register("b")
    log.write(Drain("a"))
    log.wait(100, 100)
    outlives_a_namesake(log, "a")
    log.say("b", 2, "ask")


@story(9)
def queued_newcomer_is_reviewed_with_a_halt(log):
    log.serve("a")
    log.register("b")
    log.say("ab", 2, "ask")
    outlives_a_namesake(log, "b")
    log.say("a", 2, "failed")


@story(9)
def failed_host_comes_back_with_the_version(log):
    log.act_as(user("ann"))
    log.serve("a")
    log.say("a", 2, "ask", "failed", down=True)
    log.write(RegisterAgent("a", "a", run=2))
    (file,) = log.query(Lookup(STABLE))["files"]
    log.hold("a", "2", ready=ready_mark(STABLE, FileRecord.from_wire(file)))


@story(9)
def gone_host_is_reviewed_with_other_rights(log):
    log.act_as(user("ann"))
    log.serve("a", at_once=0)
    log.say("a", 2, "ask", "failed", message="no such layer")
    log.lose("a")
    log.release(3)
    log.write(CreateNamespace("other"))


@story(9)
def live_host_is_reviewed_with_a_revocation(log):
    log.write(RenewKey(user("bob").key, "publisher", "bob"))
    log.serve("a")
    log.say("a", 2, "ask", "failed", down=True)
    outlives_a_namesake(log, "a")
    log.write(Revoke(user("bob").key))


@story(9)
def dismissed_host_is_reviewed(log):
    log.serve("a", at_once=0, copies=1)
    log.register("b")
    log.hold("b", "2")
    log.wait(100, 100)


@story(9)
def large_fleet_is_released_to_and_forgotten(log):
    log.release(1)
    log.register(peers := fleet(160), lease_ms=1_000)
    log.write(AddPlacement(STABLE, at_once=1))
    log.say(peers, 1, "ask")
    log.release(2)
    log.wait(1_000, 0, 2 * HOUR_MS, 0)


@story(9)
def holder_joins_many_copies(log):
    log.release(1)
    log.register(fleet(65))
    log.write(AddPlacement(STABLE, copies=65))
    log.register("z")
    log.hold("z", "1")


@story(9)
def many_hosts_lack_room(log):
    log.release(1)
    for peer in fleet(100):
        host = "other" if peer == "p050" else "same"  # it has the lowest weight
        log.write(RegisterAgent(peer, host, store_limit_bytes=1))
    log.write(AddPlacement(STABLE, copies=2))


@story(9)
def many_holders_compete_and_check(log):
    log.release(1)
    for peer in fleet(251):
        log.register([peer], host="same")
        log.hold(peer, "1", can_check=True)
    log.write(AddPlacement(STABLE, copies=2))
    log.register("z")
    log.hold("z", "1")
    log.write(KeepVersion("m@v1", 1, check=True))


@story(11)
def agents_name_a_store(log):
    log.release(1)
    log.write({"op": "report_agent", "peer": "a", "host": "files:a", "store": "files"})
    log.register("b")
    log.write(AddPlacement(STABLE), AddPlacement(STABLE, on="p2p-cluster/store=files"))
    log.wait(100, HOUR_MS)


@story(11)
def kept_version_selects_the_label_of_a_store(log):
    log.release(1)
    log.write(KeepVersion("m@v1", 1, "p2p-cluster/store=files"), KeepVersion("m@v1", 2))
