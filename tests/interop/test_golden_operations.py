"""What operations are and do, as release 0.2.0 (commit 4a7ea541) had it.

``golden_operations.json`` is this file's output, run as a script on the code of that commit. Later
operations are not in it, and those in it never change: replicas of two releases apply one log.
"""

import json
import random
from collections import defaultdict
from hashlib import sha256
from pathlib import Path

import msgpack
import msgspec
import pytest

from tracker_raft.errors import P2PError
from tracker_raft.identity import rights
from tracker_raft.machine.operations import LOG_OPERATIONS
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import operation_list
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.operation import names_written
from tracker_raft.protocol.operation_list import BY_NAME, SINCE, WRITES, parse

GOLDEN = Path(__file__).with_name("golden_operations.json")
LATER_FIELDS = {
    "set_retention": " trim=False",
    "note_backup": " index=0",
    "report_agent": " codes=() store=''",
    "versions": " before=0",
    "list": " match=''",
    "peers": " zone='' leases=False",
    "place": " ahead=False at_once=0 at_once_percent=0 soak_ms=None expected_content=b''",
    "unplace": " expected_content=b''",
    "untag": " expected_content=b''",
    "remove": " expected_content=b'' listed=None",
    "agents": " with_keys=False",
    "publish": " meta='' clear_meta=False expected_newest=0 gives_up=0",
    "tag": " gives_up=0 pointers=() expected_content=b''",
    "publish_many": " meta=''",
    "bind_origin": " meta=''",
    "assignments": " known=b'' patient=False",
    "rollout": " unless=''",
}
"""In a write, trackers refuse or ignore any value but the default until the cluster version says
that all know the field."""
ROLES = {"olga": "operator", "ann": "publisher", "bob": "publisher", "n1": "tracker"}
KEYS = {name: sha256(name.encode()).hexdigest() for name in (*ROLES, "eve", "fay")}
ACTORS = [None, *(Actor(ROLES[name], name, KEYS[name], "h") for name in ("olga", "ann", "bob"))]
IDS = [bytes([n]) * 32 for n in range(1, 5)]
NAMES = ["a", "b", "team/a", "team/b"]
SIZES = {"size": [10], "manifest_bytes": [100], "piece_bytes": [16384]}
PART = {"name": ["o", "o", "o", "team/o"], "peer": ["p"]}
SPACE = {"namespace": ["team", "lab"]}
USER = {**SPACE, "user": ["ann", "bob"]}
IN_SESSION = {
    "publish": {"name": NAMES, "content": IDS, **SIZES, "replace": [True, True, False]},
    "publish_many": {
        "names": [("a", "c"), ("team/b", "d"), ("team/o", "e")],
        "contents": [IDS[0] + IDS[1], IDS[0] + IDS[2]],
        "sizes": [(10, 10)],
        "manifest_bytes": [(100, 100)],
        "piece_bytes": [(16384, 16384)],
        "replaces": [(), (True, True)],
    },
    "remove": {"name": [*NAMES, "a@v1", "team/o"]},
    "tag": {"name": NAMES, "tag": ["stable"], "version": [1, 1, 2]},
    "untag": {"name": NAMES, "tag": ["stable"]},
    "set_retention": {"versions_kept": [None, 3], "unsourced_after_ms": [None, 0, 1000]},
    "note_backup": {"made_s": [5, 6]},
    "join": {"peer": "pq", "address": ["h:1"], "content": IDS, "lease_ms": [5000, 60000]},
    "complete": {"peer": "pq", "content": IDS},
    "leave": {"peer": "pq", "content": [b"", *IDS]},
    "close_session": {"target": [999]},
    "add_token": {"token": IDS[:2], "role": ["reader"], "name": ["", "fay"], "uses": [1, 3]},
    "remove_token": {"token": IDS},
    "revoke": {"key": [KEYS["eve"]]},
    "create_namespace": {**SPACE, "owner": ["", "ann"]},
    "grant": {**USER, "role": ["", "reader", "publisher"]},
    "close_namespace": {**SPACE, "closed": [True, True, False]},
    "dissolve_namespace": {"namespace": ["lab"] * 5 + ["team"]},
    "give_namespace": USER,
    "leave_namespace": SPACE,
    "request_role": {**SPACE, "role": ["reader", "owner"]},
    "answer_request": {**USER, "role": ["", "owner"]},
    "set_quota": {"key": ["", KEYS["bob"]], "names": [None, 3, -1], "sessions": [None, 500]},
    "bind_origin": {"name": ["o", "team/o", "a"], "url": ["https://host/o"]},
    "unbind_origin": {"name": ["o", "team/o", "a", "b"]},
    "claim_part": {**PART, "draft": [b"", IDS[3]]},
    "describe_origin": {
        **PART,
        "draft": [IDS[3]],
        "manifest_bytes": [1],
        "size": [9],
        "pieces": [4],
        "part_pieces": [2],
    },
    "report_part": {**PART, "part": [0, 1], "hashes": [b"", IDS[0]]},
    "release_part": {**PART, "part": [0, 1], "reason": ["", "slow"]},
    "place": {"name": NAMES, "on": ["", "gpu=a"], "copies": [0, 1], "ttl_ms": [0, 9000]},
    "unplace": {"name": NAMES, "on": ["", "gpu=a"]},
    "report_agent": {"peer": "pq", "host": ["h"], "labels": ["", "gpu=a"], "lease_ms": [9000]},
}
OUTSIDE = {
    "renew": {"peers": [("p",), ("p", "q")]},
    "use_token": {"token": IDS[:2], "key": [KEYS["eve"], KEYS["fay"]], "name": ["fay"]},
    "note_action": {"by": ACTORS[1:], "action": ["add_node"], "detail": ["n2"], "id": [b""]},
    "begin_rollover": {"trackers": IDS[:1], "clients": IDS[1:2], "nodes": [("n1",)]},
    "advance_rollover": {"trackers": IDS[:1], "step": ["hold", "issue"], "key": [KEYS["n1"]]},
    "set_identity": {"mode": ["offered", "required"]},
}
READS = {
    "lookup": [*({"name": name} for name in (*NAMES, "o", "team/a@stable")), {"content": IDS[0]}],
    "versions": [{"name": name} for name in NAMES],
    "next_versions": [{"names": tuple(NAMES)}],
    "peers": [{"content": content} for content in IDS],
    "namespace": [{"namespace": "team"}],
    "quota": [{}, {"key": KEYS["bob"]}],
    "origin": [{"name": "o"}, {"name": "team/o"}],
    "rollout": [{"name": name} for name in NAMES],
    **{op: [{}] for op in ("list", "retention", "tokens", "keys", "namespaces", "role_requests")},
    **{op: [{}] for op in ("origins", "agents", "placements", "audit")},
}


def digest(value):
    return sha256(msgpack.packb(value)).hexdigest()[:16]


class Replay:
    """A seeded log of every operation, through all cluster versions, and what it gives."""

    def __init__(self):
        self.machine, self.random = TrackerMachine(), random.Random(31)
        self.time_ms = self.seq = self.fence = 0
        self.replies, self.written, self.states = defaultdict(list), {}, []
        self.succeeded = set()
        self.sessions = [self.outside("open_session")["session"]]
        self.play(100)
        self.outside("raise_version", version=2)
        self.play(100)
        self.outside("raise_version", version=3)
        self.outside("set_identity", mode="offered")
        for name, role in ROLES.items():
            self.outside("renew_key", key=KEYS[name], role=role, name=name)
        self.sessions += [self.outside("open_session", by=by)["session"] for by in ACTORS[1:]]
        self.play(1400)
        self.time_ms += 4_000_000  # sessions and leases end
        self.play(1)

    def entry(self, rows):
        entry = pack_entry(self.time_ms, [pack_operation(*row) for row in rows])
        replies = self.machine.apply(self.machine.applied + 1, entry).replies
        for (*_, body), reply in zip(rows, replies, strict=True):
            self.note(body["op"], reply)
            self.fence = reply.get("ok", {}).get("fence") or self.fence
        return replies

    def note(self, op, reply):
        self.replies[op].append(digest(reply))
        if "ok" in reply:
            self.succeeded.add(op)

    def outside(self, op, **fields):
        return self.entry([(0, 0, 0, {"op": op, **fields})])[0]["ok"]

    def draw(self):
        op = self.random.choice([*IN_SESSION, *OUTSIDE, "publish", "claim_part"])
        choices = IN_SESSION.get(op) or OUTSIDE[op]
        body = {"op": op, **{key: self.random.choice(among) for key, among in choices.items()}}
        if op in OUTSIDE:
            return 0, 0, 0, body
        if op in ("describe_origin", "report_part", "release_part"):
            body["fence"] = self.fence or 1
        if op not in self.written:
            self.written[op] = len(names_written(parse(body)))
        if self.random.random() < 0.02:
            body[self.random.choice([*choices])] = 1.5
        self.seq += 1
        return self.random.choice(self.sessions), self.seq, max(1, self.seq - 8), body

    def play(self, entries):
        for number in range(entries):
            self.time_ms += self.random.choice((0, 50, 400))
            rows = [self.draw() for _ in range(self.random.randint(1, 3))]
            self.entry(rows + rows[: self.random.random() < 0.1])
            if number % 100 == 0:
                self.look()

    def look(self):
        machine = self.machine
        for op, examples in READS.items():
            for fields in examples:
                for actor in ACTORS:
                    read = parse({"op": op, **fields})
                    try:
                        found = machine.query(read, actor, self.time_ms + 7)
                        for host in found["hosts"] if op == "rollout" else ():
                            host.pop("runs", None)  # added by release 0.5.0
                        self.note(op, {"ok": found})
                    except P2PError as error:
                        self.note(op, error.to_wire())
        snapshot = b"".join(machine.snapshot())
        self.machine = TrackerMachine.restore([snapshot])
        anew = b"".join(machine.for_new_cluster(10**6).snapshot())
        due = machine.next_expiry_ms(), machine.is_due(self.time_ms + 2000)
        self.states.append(f"{machine.state_hash[:16]} {digest(snapshot)} {digest(anew)} {due}")

    def results(self):
        audit = defaultdict(list)
        for row in self.machine.newest_actions(10_000, self.time_ms):
            audit[row["action"]].append(row)
        return {
            "replies": {op: digest(replies) for op, replies in sorted(self.replies.items())},
            "audit": {
                op: f"{digest(rows)} {rows[0]['name']}: {rows[0]['detail']}"
                for op, rows in sorted(audit.items())
            },
            "names written": dict(sorted(self.written.items())),
            "states": self.states,
        }


def declared(op):
    """Kind, cluster version, role and fields of an operation, in one line."""
    cls = BY_NAME.get(op)
    words = [f"since {SINCE.get(op, 1)}", *(["logged"] if op in LOG_OPERATIONS else [])]
    if cls is None:
        return ", ".join(words)
    marks = {
        "write": cls in WRITES,
        "read": cls in operation_list.READS,
        "anonymous": op in rights.ANONYMOUS,
        "as peer": op in rights.AS_PEER,
    }
    words += [rights.LEAST_ROLE[op], *(word for word, holds in marks.items() if holds)]
    fields = (
        one.name if one.default is msgspec.NODEFAULT else f"{one.name}={one.default!r}"
        for one in msgspec.structs.fields(cls)
    )
    return f"{', '.join(words)}: {' '.join(fields)}"


@pytest.fixture(scope="module")
def golden():
    return json.loads(GOLDEN.read_text())


@pytest.fixture(scope="module")
def replay():
    return Replay()


def test_operations_are_declared_as_released(golden):
    """Broken: an operation has other fields, rights or another version gate than before."""
    expected = {op: line + LATER_FIELDS.get(op, "") for op, line in golden["operations"].items()}
    assert {op: declared(op) for op in expected} == expected


@pytest.mark.full
def test_the_log_has_every_operation_succeed(golden, replay):
    """Broken: the comparison below passes over an operation."""
    run = {op for op, line in golden["operations"].items() if "logged" in line or "read:" in line}
    assert replay.succeeded == run


@pytest.mark.parametrize("part", ["replies", "audit", "names written", "states"])
def test_a_log_gives_what_it_gave(golden, replay, part):
    """Broken: replicas of two releases diverge, or a snapshot has other bytes."""
    assert replay.results()[part] == golden[part]


if __name__ == "__main__":
    operations = {op: declared(op) for op in sorted({*BY_NAME, *LOG_OPERATIONS})}
    print(json.dumps({"operations": operations, **Replay().results()}, indent=1))
