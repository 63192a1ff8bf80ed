"""The plan of a follower, searched against a model of the name that it follows."""

import random

import pytest

from peer.fetching.interfaces import Origin
from peer.following import fetch_plan
from peer.following.fetch_plan import Action, Meaning, State, next_action
from tracker_raft import ContentId, FileRecord

ORIGIN = Origin("https://example.org/m", b"draft", b"")


def record(version, content):
    return FileRecord("m", version, ContentId(bytes([content]) * 32), 1, 1, 16384)


class Run:
    """A follower whose name changes, and whose fetches fail or are given up, at any step."""

    def __init__(self, seed):
        self.draw, self.state, self.now_s = random.Random(seed), State(), 0.0
        self.meaning, self.has_changed = Meaning(), False
        self.delivered, self.fetches_since_look = [], 0

    def change(self, version):
        new = record(version, self.draw.randrange(3))
        choices = Meaning(), Meaning(origin=ORIGIN), Meaning(new), Meaning(new, is_linked=True)
        before, self.meaning = self.meaning, self.draw.choice(choices)
        self.has_changed |= any(m.record and not m.is_linked for m in (before, self.meaning))
        self.has_changed |= self.meaning.is_linked

    def step(self, *, is_calm):
        state, action = self.state, next_action(self.state, self.now_s)
        if action is Action.LOOK:
            self.state = fetch_plan.looked(state, self.meaning)
            self.has_changed, self.fetches_since_look = False, 0
        elif action is Action.FETCH:
            self._fetch("arrives" if is_calm else self.draw.choice(["arrives", "fails", "ends"]))
        elif action is Action.TELL:
            self.state = fetch_plan.told(state)
        elif action is Action.PAUSE or self.has_changed:
            self.state, self.now_s = fetch_plan.looked(state, None), self.now_s + 5
        return action

    def _fetch(self, outcome):
        self.fetches_since_look += 1
        assert self.fetches_since_look == 1, "a fetch is repeated without a pause"
        meaning = self.state.meaning
        if outcome == "fails":
            self.state = fetch_plan.failed(self.state, self.now_s)
        elif outcome == "ends":
            self.state = fetch_plan.looked(self.state, None)
        else:
            got = meaning.record or record(1, 9)
            self.state, is_new = fetch_plan.arrived(self.state, got, meaning.origin)
            assert is_new == (self.delivered[-1:] != [got.content])
            self.delivered += [got.content] * is_new


@pytest.mark.parametrize("first", range(0, 400, 100))
def test_a_follower_ends_with_the_present_version_and_then_fetches_nothing(first):
    for seed in range(first, first + 100):
        run = Run(seed)
        for version in range(1, 30):
            if run.draw.random() < 0.3:
                run.change(version)
            run.step(is_calm=False)
        for _ in range(140):
            run.step(is_calm=True)
        if run.meaning.record or run.meaning.origin:
            assert run.delivered[-1] == (run.meaning.record or record(1, 9)).content, seed
        assert {run.step(is_calm=True) for _ in range(9)}.isdisjoint([Action.FETCH, Action.TELL])


def test_the_pause_before_an_origin_is_read_again_doubles_until_its_binding_changes():
    state, now_s, pauses = State(), 0.0, []
    for _ in range(8):
        state = fetch_plan.failed(fetch_plan.looked(state, Meaning(origin=ORIGIN)), now_s)
        pauses.append(state.backoff.until_s - now_s)
        now_s = state.backoff.until_s
    assert pauses == [5, 10, 20, 40, 80, 160, 300, 300]
    mended = Meaning(origin=ORIGIN._replace(sha256=b"right"))
    assert next_action(fetch_plan.looked(state, Meaning(origin=ORIGIN)), 0) is not Action.FETCH
    assert next_action(fetch_plan.looked(state, mended), 0) is Action.FETCH


def test_a_version_that_began_without_trackers_is_announced_and_not_delivered_again():
    state = State(record(1, 1), must_announce=True, meaning=Meaning(record(1, 1)))
    assert next_action(state, 0) is Action.FETCH
    state, is_new = fetch_plan.arrived(state, record(1, 1))
    assert (is_new, next_action(state, 0)) == (False, Action.TELL)


def test_another_version_than_the_linked_one_is_not_delivered():
    state = State(record(1, 1), meaning=Meaning(record(2, 2), is_linked=True))
    state, is_new = fetch_plan.arrived(state, record(3, 3))
    assert (is_new, next_action(state, 0)) == (False, Action.LOOK)
    assert fetch_plan.wants(state, record(1, 1)), "the destination has changed"
