"""Logs for the state machine, drawn at random: what a cluster may write, and what it must not."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

import msgpack
from hypothesis import strategies as st

from tracker_raft.config import MachineLimits
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.signatures import Signature
from tracker_raft.versions import NEWEST

LIMITS = MachineLimits(
    files_max=4,
    versions_per_name_max=3,
    tags_per_name_max=2,
    leases_max=3,
    contents_per_lease_max=2,
    peers_per_content_max=2,
    sessions_max=3,
    session_window_max=4,
    session_ttl_ms=5_000,
    tokens_max=2,
    keys_max=2,
    audit_rows_max=3,
    namespaces_max=2,
    namespaces_per_owner_max=1,
    namespace_members_max=2,
    role_requests_max=3,
    role_requests_per_key_max=2,
    role_requests_per_namespace_max=2,
    role_request_ttl_ms=4_000,
    names_per_key=3,
    quotas_max=3,
    origins_max=2,
    origin_pieces_max=6,
    origin_claim_ms=1_500,
    origin_idle_ms=4_000,
    agents_max=3,
    agents_per_key_max=2,
    agent_gone_ms=3_000,
    placements_max=3,
    placements_per_key_max=2,
)

# Few values, so that operations meet: most of what is generated hits something that is there.
NAMES = ("a", "a/1", "a/2", "b", "ü", "\uffee", "\U0001f600")
PEERS = ("p", "pp", "q", "é")
CONTENTS = tuple(sha256(bytes([n])).digest() for n in range(3))

names = st.sampled_from(NAMES)
peers = st.sampled_from(PEERS)
contents = st.sampled_from(CONTENTS)
lease_ms = st.sampled_from([1_000, 1_500, 3_000])
small = st.integers(0, 6)
anything = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats(allow_nan=False)
    | st.text(max_size=5)
    | st.binary(max_size=5)
    | st.just(msgpack.Timestamp(1, 1)),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner),
    max_leaves=5,
)


def body(word: str, **fields: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    return st.fixed_dictionaries({"op": st.just(word), **fields})


publishes = body(
    "publish",
    name=names,
    content=contents,
    size=st.sampled_from([1, 1, 1, 2]),
    manifest_bytes=st.just(9),
    piece_bytes=st.just(16384),
    replace=st.booleans(),
)
files = st.tuples(
    names,
    contents,
    st.sampled_from([1, 1, 1, 2]),
    st.just(9),
    st.just(16384),
    st.sampled_from(["", "me"]),
    st.just(""),
    st.booleans(),
)


def columns(rows: Sequence[tuple[Any, ...]]) -> dict[str, Any]:
    """The operation that publishes these files."""
    keys = ("names", "sizes", "manifest_bytes", "piece_bytes", "owners", "groups", "replaces")
    names, contents, *more = zip(*rows, strict=True) if rows else [()] * 8
    found = dict(zip(keys, (names, *more), strict=True))
    return {"op": "publish_many", "contents": b"".join(contents), **found}


batches = st.lists(files, max_size=3).map(columns)
removes = body("remove", name=names | st.builds("{}@v{}".format, names, st.integers(1, 4)))
tags = st.sampled_from(["stable", "next"])
expectations = st.none() | st.integers(0, 2)
tag_words = body(
    "tag", name=names, tag=tags, version=st.integers(1, 3), expected=expectations
) | body("untag", name=names, tag=tags, expected=st.none() | st.integers(1, 2))
conditional_words = st.one_of(
    st.builds(
        lambda plain, terms: plain | terms,
        publishes,
        body("publish_if", expected=st.integers(0, 2), tag=tags | st.just("")),
    ),
    body("remove_if", name=names, expected=st.integers(0, 2)),
    body("remove", name=names, expected_content=contents, listed=st.just((1,))),
)


def new_signature(time_ms: int, version: int) -> bytes:
    return Signature(time_ms, bytes(16), bytes(32), version, bytes(64)).packed()


def signed(field: str) -> Callable[[dict[str, Any]], st.SearchStrategy[dict[str, Any]]]:
    """Adds a signature for a version that may be the right one."""

    def add(operation: dict[str, Any]) -> st.SearchStrategy[dict[str, Any]]:
        versions = st.just(operation["version"]) if "version" in operation else st.integers(1, 3)
        signature = st.builds(new_signature, st.integers(1, 9), versions)
        return signature.map(lambda one: {**operation, field: one})

    return add


signed_words = (
    publishes.flatmap(signed("signature"))
    | removes.flatmap(signed("pointer"))
    | tag_words.filter(lambda word: word["op"] == "tag").flatmap(signed("pointer"))
)
backups = body("note_backup", made_s=st.integers(0, 3))
retentions = body("set_retention", versions_kept=st.sampled_from([None, 0, 1, 2]))
joins = body(
    "join",
    peer=peers,
    address=st.sampled_from(["h:1", "[::1]:2"]),
    content=contents,
    complete=st.booleans(),
    zone=st.sampled_from(["", "eu"]),
    lease_ms=lease_ms,
)
completes = body("complete", peer=peers, content=contents)
leaves = body("leave", peer=peers, content=contents | st.just(b""))
renews = body("renew", peers=st.lists(peers | anything, max_size=4))
tokens, keys = contents, contents.map(bytes.hex)
roles, who = st.sampled_from(["reader", "tracker"]), st.sampled_from(["ann", "bob"])
rollover_steps = st.sampled_from(["hold", "issue", "finish"])
access_words = st.one_of(
    body("add_token", token=tokens, role=roles, name=who | st.just(""), uses=st.integers(1, 2)),
    body("add_token", token=tokens, role=roles, ttl_ms=st.just(1_000)),
    body("remove_token", token=tokens),
    body("revoke", key=keys),
    body("use_token", token=tokens, key=keys, name=who),
    body("renew_key", key=keys, role=roles, name=who),
    body("begin_rollover", trackers=tokens, clients=tokens, nodes=st.just(("ann",))),
    body(
        "begin_rollover",
        trackers=tokens,
        clients=tokens,
        nodes=who.map(lambda one: (one,)),
        urgent=st.booleans(),
    ),
    body("set_identity", mode=st.sampled_from(["offered", "required"])),
    body("advance_rollover", trackers=tokens, step=rollover_steps, key=keys),
)
actors = st.tuples(roles, who, keys, st.just("h"))
notes = body("note_action", by=actors, action=st.just("add_node"), detail=who)
quotas = body(
    "set_quota",
    key=keys | st.just(""),
    names=st.sampled_from([None, -1, 0, 1, 2]),
    size=st.sampled_from([None, -1, 0, 2]),
    sessions=st.sampled_from([None, 1, 2]),
)
spaces = st.sampled_from(["a", "b"])
space_roles = st.sampled_from(["", "reader", "publisher", "owner"])
space_words = st.one_of(
    body("create_namespace", namespace=spaces),
    body("create_namespace", namespace=spaces, owner=who | keys),
    body("grant", namespace=spaces, user=who | keys, role=space_roles),
    body("grant", namespace=spaces, user=who | keys, role=space_roles),
    body("close_namespace", namespace=spaces, closed=st.booleans()),
    body("dissolve_namespace", namespace=spaces),
    body("give_namespace", namespace=spaces, user=who | keys),
    body("leave_namespace", namespace=spaces),
    body("request_role", namespace=spaces, role=space_roles, message=who),
    body("answer_request", namespace=spaces, user=who | keys, role=space_roles),
)
claims = {"name": names, "peer": peers}
held = {**claims, "part": st.integers(0, 3), "fence": st.integers(1, 4)}
origin_words = st.one_of(
    body("bind_origin", name=names, url=st.sampled_from(["s3://a", "s3://b"])),
    body("unbind_origin", name=names),
    body("bind_hash", digest=contents, size=st.integers(1, 2)),
    body("claim_part", **claims, draft=st.just(b"") | contents, lost=st.integers(0, 2)),
    body(
        "describe_origin",
        **claims,
        fence=st.integers(1, 4),
        draft=contents,
        manifest_bytes=st.just(1),
        size=small,
        pieces=small,
        part_pieces=st.integers(1, 3),
        in_order=st.booleans(),
    ),
    body("report_part", **held, done=st.integers(0, 2), hashes=st.sampled_from([b"", *CONTENTS])),
    body("release_part", **held, changed=st.booleans()),
)
selectors = st.sampled_from(["", "", "gpu=a", "gpu=b", "host=h"])
references = names | st.builds("{}@{}".format, names, st.sampled_from(["stable", "v1", "v2"]))
reports = st.tuples(contents, st.just("fetching"), st.integers(0, 2), st.just(0), st.just(""))
placement_words = st.one_of(
    body("place", name=references, on=selectors, copies=st.integers(0, 2)),
    body("place", name=references, on=selectors, ttl_ms=st.just(1_000)),
    body("place", name=references, on=selectors, at_once=st.integers(0, 2)),
    body("place", name=references, copies=st.integers(0, 2), at_once_percent=st.just(50)),
    body("unplace", name=references, on=selectors),
    body(
        "turn",
        peer=peers,
        run=st.integers(1, 2),
        name=references,
        version=st.integers(1, 2),
        content=contents,
        step=st.sampled_from(["ask", "ask", "done", "returning", "failed"]),
    ),
    body(
        "report_switch",
        peer=peers,
        run=st.integers(1, 2),
        name=references,
        version=st.integers(1, 2),
        content=contents,
        step=st.sampled_from(["ask", "ask", "done", "returning", "failed"]),
        runs=st.integers(0, 2),
        down=st.booleans(),
    ),
    body("report_running", peer=peers, run=st.just(1), name=references, down=st.booleans()),
    body("skip_host", name=references, host=st.just("h")),
    body("preheat", name=references, on=selectors, copies=st.integers(0, 2)),
    body("retry_rollout", name=references),
    body("register_agent", peer=peers, host=st.just("h"), lease_ms=lease_ms, run=st.integers(1, 2)),
    body("report_copies", peer=peers, revision=st.sampled_from([1, 2]), held=st.tuples(contents)),
    body("report_failures", peer=peers, failures=st.tuples(st.tuples(contents, st.just("full")))),
    body("release_copies", peer=peers, contents=st.tuples(contents)),
    body("keep", name=references, copies=st.integers(0, 2), on=selectors, or_fewer=st.booleans()),
    body("stage", name=names, content=contents, push=st.just(1), or_fewer=st.booleans()),
    body("keep_listing", name=names, hashes=contents),
    body("begin_job", name=names, job=contents, anew=st.booleans()),
    body("withdraw", name=names, version=st.integers(1, 3), content=contents, parent=st.just(1)),
    body("renew_stage", name=names, content=contents, push=st.just(1)),
    body("commit_stage", name=names, content=contents, push=st.just(1), tags=st.just(("a", "b"))),
    body("end_stage", name=names, content=contents, push=st.just(1), finished=st.booleans()),
    body("drain", host=peers | st.just("h"), undo=st.booleans()),
    body("report_agent", peer=peers, host=st.just("h"), lease_ms=lease_ms),
    body(
        "report_agent",
        peer=peers,
        host=st.sampled_from(["h", "i"]),
        labels=st.sampled_from(["", "gpu=a", "gpu=b"]),
        lease_ms=lease_ms,
        reports=st.lists(reports, max_size=1).map(tuple),
    ),
)
instances = {"peer": peers, "store": st.just("s"), "instance": who, "run": st.integers(1, 2)}
store_words = st.one_of(
    body("report_agent", peer=peers, host=who.map("s:{}".format), store=st.just("s")),
    body("open_instance", **instances, address=st.just("h:1"), next_era=st.integers(1, 2)),
    body("free_copies", **instances, serial=st.integers(1, 2), contents=st.tuples(contents)),
    st.builds(
        lambda plain, terms: plain | terms,
        publishes,
        body("put", store=st.just("s"), holders=st.tuples(st.tuples(who, st.integers(1, 20)))),
    ),
)
session_words = (
    notes
    | body("open_session")
    | body("open_session", by=actors)
    | body("close_session", target=small)
)
valid_bodies = st.one_of(
    publishes,
    publishes,
    signed_words,
    batches,
    removes,
    conditional_words,
    tag_words,
    tag_words,
    retentions,
    backups,
    joins,
    joins,
    completes,
    leaves,
    renews,
    access_words,
    space_words,
    quotas,
    origin_words,
    origin_words,
    placement_words,
    placement_words,
    store_words,
    session_words,
)


@st.composite
def broken_bodies(draw: st.DrawFn) -> dict[str, Any]:
    """A valid body with one key exchanged or lost; its word stays one of the log, or no word."""
    broken = dict(draw(valid_bodies))
    key = draw(st.sampled_from(sorted(broken)))
    if key == "op":
        broken["op"] = draw(anything.filter(lambda word: not isinstance(word, str)))
    elif draw(st.booleans()):
        broken[key] = draw(anything)
    else:
        del broken[key]
    return broken


def briefly(strategy: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    """The same draws with a short ``repr``. A state machine formats the strategies of its rules,
    and Hypothesis warns of one over 30 kB."""

    @st.composite
    def drawn(draw: st.DrawFn) -> Any:
        return draw(strategy)

    return drawn()


rows = st.tuples(small, small, small, briefly(valid_bodies | broken_bodies()))


def as_array(body: dict[str, Any]) -> Any:
    """A valid publish as it is logged from cluster version 2 on; anything else as it is."""
    if body["op"] != "publish":
        return body
    row = tuple(body[key] for key in ("name", "content", "size", "manifest_bytes", "piece_bytes"))
    more = ("", "", True) if body["replace"] else ()
    return ("publish", *row, *more, *([body["signature"]] if "signature" in body else []))


@dataclass(frozen=True)
class Logged:
    """One generated entry."""

    time_ms: int
    rows: tuple[tuple[int, int, int, dict[str, Any]], ...]

    def pack(self) -> bytes:
        return pack_entry(self.time_ms, [pack_operation(*row) for row in self.rows])


OPEN = Logged(0, ((0, 0, 0, {"op": "open_session"}),))
ANN, BOB = (
    Logged(0, ((0, 0, 0, {"op": "open_session", "by": ("reader", name, key.hex(), "h")}),))
    for name, key in zip(("ann", "bob"), CONTENTS, strict=False)
)
RISE, RISE_3, RISE_4, RISE_5, RISE_NEWEST = (
    Logged(0, ((0, 0, 0, {"op": "raise_version", "version": n}),)) for n in (2, 3, 4, 5, NEWEST)
)


@st.composite
def logs(draw: st.DrawFn) -> list[Logged]:
    """A log as a cluster may make it: two sessions, mostly sane, time that stutters and jumps."""
    first = [[OPEN, OPEN], [OPEN, OPEN, RISE], [OPEN, OPEN, RISE_3], [RISE_3, ANN, BOB]]
    first += [[OPEN, OPEN, RISE_4], [RISE_4, ANN, BOB], [OPEN, OPEN, RISE_5], [RISE_5, ANN, BOB]]
    first += [[OPEN, OPEN, RISE_NEWEST]]
    entries = [*draw(st.sampled_from(first))]
    seqs, time_ms = {1: 0, 2: 0}, 0
    for _ in range(draw(st.integers(1, 12))):
        time_ms = max(0, time_ms + draw(st.sampled_from([0, 0, 1, 400, 1_000, -50, 6_000])))
        chosen = []
        for _ in range(draw(st.integers(0, 4))):
            if draw(st.integers(0, 4)) == 0:
                chosen.append(draw(rows))
                continue
            session = draw(st.sampled_from([1, 2]))
            seqs[session] += draw(st.sampled_from([1, 1, 1, 1, 0, 2]))
            seq = max(1, seqs[session])
            low = max(1, seq - draw(st.integers(0, 3)))
            chosen.append((session, seq, low, draw(valid_bodies | broken_bodies())))
        entries.append(Logged(time_ms, tuple(chosen)))
    return entries


def run(machine: TrackerMachine, entries: list[Logged], first: int = 1) -> list[Any]:
    return [machine.apply(index, entry.pack()) for index, entry in enumerate(entries, first)]
