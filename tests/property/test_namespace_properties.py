"""Namespaces under random use, beside a model of their rules in a few lines."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule
from machine_driver import Driver, content, publish

from tracker_raft.config import MachineLimits
from tracker_raft.errors import P2PError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.files import List, Lookup
from tracker_raft.protocol.namespaces import NamespaceMembers, Namespaces
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.role_requests import RoleRequests

USERS = ("ann", "bob", "boss")
KEYS = {user: content(user).hex() for user in USERS}
SPACES = ("a", "b")
RANK = {"": 0, "reader": 1, "publisher": 2, "owner": 3}
TTL_MS = MachineLimits().role_request_ttl_ms
users, spaces = st.sampled_from(USERS), st.sampled_from(SPACES)
asked_roles = st.sampled_from(["reader", "publisher", "owner"])


def actor(user: str) -> Actor:
    return Actor("operator" if user == "boss" else "publisher", user, KEYS[user], "h")


class Sessions:
    """Each user writes in a session of their own."""

    def __init__(self) -> None:
        self.driver = Driver()
        self.driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
        self.open: dict[str, int] = {}
        self.seq = 0

    def run(self, user: str, op: str, namespace: str, /, **more: Any) -> dict[str, Any]:
        if user not in self.open:
            opened = self.driver.raw(0, 0, 0, {"op": "open_session", "by": actor(user)})
            self.open[user] = opened["ok"]["session"]
        self.seq += 1
        body = {"op": op, "namespace": namespace, **more}
        if op == "publish":
            body = publish(f"{namespace}/{user}", user)
        return self.driver.raw(self.open[user], self.seq, self.seq, body)

    def pass_time(self, now_ms: int) -> None:
        """Request sessions end within an hour."""
        self.driver.tick(now_ms)
        self.open.clear()


class Teams(RuleBasedStateMachine):
    """What users do with namespaces, and the model of what that gives."""

    def __init__(self) -> None:
        super().__init__()
        self.sessions = Sessions()
        self.now_ms = 0
        self.roles: dict[str, dict[str, str]] = {}
        self.closed: dict[str, bool] = {}
        self.names: set[str] = set()
        self.requests: dict[tuple[str, str], tuple[str, str, int]] = {}
        """By namespace and user: role, state and end."""

    def may(self, user: str, space: str, role: str) -> bool:
        own = self.roles.get(space)
        return own is None or user == "boss" or RANK[own.get(user, "")] >= RANK[role]

    def owns(self, user: str, space: str) -> bool:
        return space in self.roles and self.may(user, space, "owner")

    def sees(self, user: str, space: str) -> bool:
        return not self.closed.get(space) or self.may(user, space, "reader")

    def run(self, accepted: bool, user: str, op: str, space: str, /, **more: Any) -> dict[str, Any]:
        """The operation is accepted exactly if the model says so."""
        reply = self.sessions.run(user, op, space, **more)
        assert ("ok" in reply) == accepted, (reply, self.roles, self.requests)
        return reply

    def change(self, space: str, **changed: str) -> bool:
        """Whether these roles can be set: a namespace always has an owner."""
        after = {**self.roles[space], **changed}
        if "owner" not in after.values():
            return False
        self.roles[space] = {user: role for user, role in after.items() if role}
        for user in changed:
            self.requests.pop((space, user), None)
        return True

    @rule(user=users, space=spaces)
    def who_has_no_role_cannot_write(self, user: str, space: str) -> None:
        accepted = self.may(user, space, "publisher")
        self.names |= {f"{space}/{user}"} if accepted else set()
        self.run(accepted, user, "publish", space)

    @rule(user=users, space=spaces)
    def create(self, user: str, space: str) -> None:
        taken = any(name.startswith(f"{space}/") for name in self.names)
        accepted = space not in self.roles and (user == "boss" or not taken)
        if accepted:
            self.roles[space] = {user: "owner"}
        self.run(accepted, user, "create_namespace", space)

    @rule(user=users, space=spaces, other=users, role=st.sampled_from([*RANK]))
    def grant(self, user: str, space: str, other: str, role: str) -> None:
        there = self.owns(user, space) and (role != "" or other in self.roles[space])
        accepted = there and self.change(space, **{other: role})
        self.run(accepted, user, "grant", space, user=KEYS[other], role=role)

    @rule(user=users, space=spaces, other=users)
    def give(self, user: str, space: str, other: str) -> None:
        accepted = self.owns(user, space)
        if accepted:
            own = {user: "publisher"} if user in self.roles[space] else {}
            request = self.requests.get((space, user))
            assert self.change(space, **{**own, other: "owner"})
            if request is not None and user != other:  # only that of the new owner is settled
                self.requests[space, user] = request
        self.run(accepted, user, "give_namespace", space, user=KEYS[other])

    @rule(user=users, space=spaces)
    def leave(self, user: str, space: str) -> None:
        accepted = user in self.roles.get(space, {}) and self.change(space, **{user: ""})
        self.run(accepted, user, "leave_namespace", space)

    @rule(user=users, space=spaces, closed=st.booleans())
    def close(self, user: str, space: str, closed: bool) -> None:
        accepted = self.owns(user, space)
        if accepted:
            self.closed[space] = closed
        self.run(accepted, user, "close_namespace", space, closed=closed)

    @rule(user=users, space=spaces)
    def dissolve(self, user: str, space: str) -> None:
        accepted = self.owns(user, space)
        if accepted:
            del self.roles[space]
            self.closed.pop(space, None)
            for place, (role, state, end_ms) in [*self.requests.items()]:
                if place[0] == space and state == "accepted":
                    del self.requests[place]
                elif place[0] == space:
                    self.requests[place] = role, "open", end_ms
        self.run(accepted, user, "dissolve_namespace", space)

    @rule(user=users, space=spaces, role=asked_roles)
    def ask(self, user: str, space: str, role: str) -> None:
        own = self.roles.get(space, {}).get(user, "")
        _, state, end_ms = self.requests.get((space, user), ("", "accepted", 0))
        refused = state == "refused" and self.sees(user, space)
        accepted = RANK[own] < RANK[role] and not refused
        if accepted and state == "accepted":
            state, end_ms = "open", self.now_ms + TTL_MS
        if accepted:
            self.requests[space, user] = role, state, end_ms
        self.run(accepted, user, "request_role", space, role=role)

    @rule(user=users, space=spaces, other=users, most=st.sampled_from([*RANK]))
    def accepting_gives_what_was_asked(self, user: str, space: str, other: str, most: str) -> None:
        role, state, end_ms = self.requests.get((space, other), ("", "none", 0))
        accepted = self.owns(user, space) and state == "open"
        accepted = accepted and (most == "" or RANK[role] <= RANK[most])
        accepted = accepted and (most == "" or self.change(space, **{other: role}))
        if accepted:
            self.requests[space, other] = role, "accepted" if most else "refused", end_ms
        reply = self.run(accepted, user, "answer_request", space, user=KEYS[other], role=most)
        assert not accepted or reply["ok"]["role"] == role

    @rule(days=st.integers(1, 4))
    def pass_days(self, days: int) -> None:
        self.now_ms += days * 86_400_000
        self.sessions.pass_time(self.now_ms)
        self.requests = {
            place: request for place, request in self.requests.items() if request[2] > self.now_ms
        }

    @rule()
    def restart_from_a_snapshot(self) -> None:
        before = self.sessions.driver.machine
        machine = self.sessions.driver.machine = TrackerMachine.restore(before.snapshot())
        assert machine.state_hash == before.state_hash

    @invariant()
    def every_namespace_has_an_owner(self) -> None:
        for space, roles in self.roles.items():
            rows = self.sessions.driver.query(NamespaceMembers(space))["members"]
            found = {row["key"]: row["role"] for row in rows}
            assert found == {KEYS[user]: role for user, role in roles.items()}
            assert "owner" in found.values()

    @invariant()
    def all_see_what_they_may(self) -> None:
        machine = self.sessions.driver.machine
        for user in USERS:
            seen = {name for name in self.names if self.sees(user, name[0])}
            page = machine.query(List(), actor(user))
            assert {file["name"] for file in page["files"]} == seen
            assert {name for name in self.names if finds(machine, user, name)} == seen

    @invariant()
    def requests_are_shown_to_both_sides(self) -> None:
        machine = self.sessions.driver.machine
        for user in USERS:
            expected = set()
            for (space, other), (role, state, _) in self.requests.items():
                if other == user:
                    told = state if self.sees(user, space) else "open"
                    expected.add((space, KEYS[other], role, told))
                elif state == "open" and self.owns(user, space):
                    expected.add((space, KEYS[other], role, state))
            rows = machine.query(RoleRequests(), actor(user))["requests"]
            fields = "namespace", "key", "role", "state"
            assert {tuple(row[field] for field in fields) for row in rows} == expected


Teams.TestCase.settings = settings(max_examples=60, stateful_step_count=40)
TestTeams = pytest.mark.full(Teams.TestCase)


def finds(machine: TrackerMachine, user: str, name: str) -> bool:
    try:
        return bool(machine.query(Lookup(name), actor(user)))
    except P2PError as error:
        assert str(error) == f"no file is named {name!r}"
        return False


# -- closed namespaces ----------------------------------------------------------------------------

READS = List(), Namespaces(), NamespaceMembers("a"), RoleRequests(), RoleRequests("a")
strangers = st.one_of(
    st.tuples(st.just("request_role"), st.fixed_dictionaries({"role": asked_roles})),
    st.tuples(st.just("leave_namespace"), st.just({})),
    st.tuples(st.just("answer_request"), st.fixed_dictionaries({"user": users.map(KEYS.get)})),
    st.tuples(
        st.just("grant"),
        st.fixed_dictionaries({"user": users.map(KEYS.get), "role": st.sampled_from([*RANK])}),
    ),
    st.tuples(st.just("give_namespace"), st.fixed_dictionaries({"user": users.map(KEYS.get)})),
    st.tuples(st.just("close_namespace"), st.just({"closed": False})),
    st.tuples(st.just("dissolve_namespace"), st.just({})),
)
owners = st.sampled_from(["refuse", "publish", "found anew", "admit bob"])


@pytest.mark.full
@given(st.lists(st.tuples(st.just("stranger"), strangers) | st.tuples(st.just("owner"), owners)
                | st.tuples(st.just("days"), st.integers(1, 4)), max_size=20))  # fmt: skip
def test_a_closed_namespace_and_none_look_alike(story: Sequence[tuple[str, Any]]) -> None:
    """Broken: somebody without a role finds out that a closed namespace exists, by what they are
    answered, or by what becomes of their requests. Only who may publish can find out, by trying."""
    with_it, without = Sessions(), Sessions()
    found = {"op": "create_namespace"}, {"op": "close_namespace", "closed": True}
    now_ms = 0

    def create() -> None:
        owner = with_it.driver.raw(0, 0, 0, {"op": "open_session", "by": actor("boss")})
        session = owner["ok"]["session"]
        with_it.driver.entry(
            *((session, seq, 1, {**one, "namespace": "a"}) for seq, one in enumerate(found, 1))
        )
        without.driver.raw(0, 0, 0, {"op": "open_session", "by": actor("boss")})
        without.driver.entry()

    create()
    for who, what in story:
        if who == "days":
            now_ms += what * 86_400_000
            with_it.pass_time(now_ms)
            without.pass_time(now_ms)
        elif who == "stranger":
            op, more = what
            assert with_it.run("ann", op, "a", **more) == without.run("ann", op, "a", **more)
        elif what == "refuse":
            with_it.run("boss", "answer_request", "a", user=KEYS["ann"], role="")
        elif what == "publish":
            with_it.run("boss", "publish", "a")
        elif what == "admit bob":
            with_it.run("boss", "grant", "a", user=KEYS["bob"], role="owner")
        else:
            with_it.run("boss", "dissolve_namespace", "a")
            create()
        for read in READS:
            assert answered(with_it, read) == answered(without, read)


def answered(sessions: Sessions, read: Operation) -> Any:
    """What ann is answered."""
    try:
        return sessions.driver.machine.query(read, actor("ann"))
    except P2PError as error:
        return error.to_wire()
