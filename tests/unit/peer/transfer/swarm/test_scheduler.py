"""The rules of the swarm brain, one test each, by their names.

If a test here fails, a download asks for a piece twice, forgets one, or trusts a liar.
"""

from __future__ import annotations

import random
import re

import pytest
from tuning import tune

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.limits import DEFAULT_TUNING
from peer.transfer.swarm import picker, rates
from peer.transfer.swarm.decisions import (
    Disconnect,
    Done,
    GiveUp,
    RequestManifest,
    RequestRun,
    Wait,
)
from peer.transfer.swarm.scheduler import (
    DELIVERING_S,
    MUCH_FASTER,
    PieceScheduler,
)
from tracker_raft.errors import BadRequest

PIECE = 1024
NOW_S = 10_000.0
FEW = Ranges((0, 4))


@pytest.fixture(autouse=True)
def small_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run is a few of these pieces."""
    tune(monkeypatch, run_bytes_target=4 * PIECE)
    monkeypatch.setattr(picker, "BLOCK_BYTES", 4 * PIECE)
    monkeypatch.setattr(picker, "RUN_BYTES_MAX", 8 * PIECE)
    monkeypatch.setattr(picker, "RUN_PIECES_MAX", 6)


def swarm_of(pieces: int, *peers: str) -> PieceScheduler:
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PieceMap([pieces * PIECE], PIECE))
    for peer in peers:
        swarm.connected(peer)
    return swarm


def ask(swarm: PieceScheduler, peer: str) -> Run:
    decision = swarm.next(peer, NOW_S)
    assert isinstance(decision, RequestRun), decision
    return decision.run


def ask_all(swarm: PieceScheduler, peer: str) -> list[Run]:
    """Everything the peer may be asked for now."""
    runs = []
    while isinstance(decision := swarm.next(peer, NOW_S), RequestRun):
        runs.append(decision.run)
    return runs


def numbers(runs: list[Run]) -> list[int]:
    return sorted(piece for run in runs for piece in range(run.first, run.end))


def deliver(swarm: PieceScheduler, peer: str, run: Run) -> None:
    swarm.arrived(peer, run, run.first, run.count, NOW_S)
    swarm.ended(peer, run)


def pace(swarm: PieceScheduler, peer: str, bytes_s: float) -> None:
    """Let ``peer`` deliver one run at this rate, up to now."""
    decision = swarm.next(peer, NOW_S - 1000)
    assert isinstance(decision, RequestRun)
    run = decision.run
    swarm.arrived(peer, run, run.first, run.count, NOW_S - 1000 + run.count * PIECE / bytes_s)
    swarm.ended(peer, run)


# -- swarm ----------------------------------------------------------------------------------------


def test_manifest_first() -> None:
    """Broken if pieces are asked for before it is known which there are, or nobody is asked."""
    swarm = PieceScheduler(random.Random(1))
    swarm.connected("a")
    swarm.connected("b")
    assert swarm.next("a", NOW_S) == RequestManifest()
    assert swarm.next("b", NOW_S) == Wait()
    assert not swarm.done
    swarm.manifest_ended("a")
    assert swarm.next("b", NOW_S) == RequestManifest()
    swarm.lost("b")
    assert swarm.next("a", NOW_S) == RequestManifest()
    swarm.manifest_ended("b")  # old news: a is asked now
    assert swarm.next("c", NOW_S) == Wait()
    swarm.described(PieceMap([PIECE], PIECE))
    assert ask(swarm, "a") == Run(0, 1)


def test_once() -> None:
    """Broken if bandwidth is spent twice on one piece."""
    swarm = swarm_of(40, "a", "b")
    runs = ask_all(swarm, "a") + ask_all(swarm, "b")
    assert numbers(runs) == sorted(set(numbers(runs)))
    deliver(swarm, "a", runs[0])
    for run in ask_all(swarm, "a"):
        assert not set(numbers([run])) & set(numbers(runs))


def test_nothing_is_lost_when_a_peer_is() -> None:
    """Broken if a download hangs at 99 % after a peer went away."""
    swarm = swarm_of(20, "a", "b")
    asked = ask_all(swarm, "a")
    assert numbers(asked) == list(range(20))
    assert swarm.next("b", NOW_S) == Wait()
    first = asked[0]
    swarm.verified(first.first, 1)
    swarm.lost("a")
    assert numbers(ask_all(swarm, "b")) == [p for p in range(20) if p != first.first]
    assert swarm.next("a", NOW_S) == Wait()
    swarm.connected("a")
    assert swarm.next("a", NOW_S) == Wait()


def test_a_peer_that_has_lost_pieces_is_not_asked_for_them_again() -> None:
    """Broken if an older connection makes a download ask for an edited file for ever."""
    swarm = swarm_of(20, "a")
    swarm.connected("a", FEW, has_lost=True)
    assert numbers(ask_all(swarm, "a")) == list(range(4))
    assert swarm.unavailable() == Ranges((4, 20)) and swarm.first_lacking(Run(2, 9)) == 4
    swarm.announced("a", 4, 1)
    assert ask(swarm, "a") == Run(4, 1)


def test_nothing_is_lost_when_a_run_breaks_off() -> None:
    """Broken if one connection of two to a peer takes pieces with it, or those of the other."""
    swarm = swarm_of(8, "a")
    one, *others = ask_all(swarm, "a")
    swarm.arrived("a", one, one.first, 1, NOW_S)
    swarm.ended("a", one)
    swarm.ended("a", one)
    assert swarm.missing().count == 7
    assert numbers(ask_all(swarm, "a")) == list(range(one.first + 1, one.end))
    for run in others:
        deliver(swarm, "a", run)
    assert swarm.missing() == Ranges((one.first + 1, one.end))


def test_eight_in_flight() -> None:
    """Broken if a peer is flooded with requests."""
    swarm = swarm_of(1000, "a", "b")
    runs = ask_all(swarm, "a")
    assert len(runs) == DEFAULT_TUNING.requests_in_flight_max == 8
    assert isinstance(swarm.next("b", NOW_S), RequestRun)
    deliver(swarm, "a", runs[3])
    assert len(ask_all(swarm, "a")) == 1


@pytest.mark.parametrize(
    ("round_trip_s", "others", "most"),
    [
        (0.0, "", 8),
        (0.04, "", 8),
        (0.07, "", 16),
        (0.15, "", 32),
        (9.0, "", 32),
        (0.15, "bcd", DEFAULT_TUNING.requests_in_flight_crowd),
    ],
)
def test_more_to_a_far_peer(round_trip_s, others, most):
    swarm = swarm_of(10_000, *others)
    swarm.connected("a", distance=rates.distance(round_trip_s))
    first = ask_all(swarm, "a")
    assert len(first) == min(most, 8), "its rate is not known yet"
    for run in first:
        deliver(swarm, "a", run)
    assert len(ask_all(swarm, "a")) == most


def test_few_in_flight_in_a_crowd() -> None:
    """Broken if everybody asks the one seeder for everything before others can have it."""
    swarm = swarm_of(1000, "a", "b", "c", "d")
    assert len(ask_all(swarm, "a")) == DEFAULT_TUNING.requests_in_flight_crowd == 3


def test_the_seeder_is_spared() -> None:
    """Broken if a swarm goes on taking from its seeder what its peers have already."""
    swarm = swarm_of(1000, "seeder")
    for peer, start in (("a", 0), ("b", 300), ("c", 600)):
        swarm.connected(peer, Ranges((start, start + 300)))
    asked = ask_all(swarm, "seeder")
    assert len(asked) == DEFAULT_TUNING.requests_in_flight_crowd, "nobody else is asked yet"
    assert min(numbers(asked)) >= 900, "it alone has these"
    for run in asked:
        swarm.ended("seeder", run)
    for peer in "abc":
        assert len(ask_all(swarm, peer)) == DEFAULT_TUNING.requests_in_flight_crowd
    assert len(ask_all(swarm, "seeder")) == 1, "the others do the work"
    swarm.lost("c")
    assert len(ask_all(swarm, "seeder")) == 2, "two others do not replace it"
    swarm.lost("a")
    swarm.lost("b")
    assert len(ask_all(swarm, "seeder")) == 5, "no crowd any more"


def test_a_peer_whose_connections_have_all_pieces_together_is_complete() -> None:
    """Broken: it counts as partial for ever, and the seeder is spared for a peer that is one."""
    swarm = swarm_of(1000, "seeder")
    for peer, start in (("a", 0), ("b", 300), ("c", 600)):
        swarm.connected(peer, Ranges((start, start + 300)))
        ask_all(swarm, peer)
    swarm.connected("c", Ranges((0, 600), (900, 1000)))
    assert len(ask_all(swarm, "seeder")) == DEFAULT_TUNING.requests_in_flight_crowd


def test_who_has_nothing_is_not_asked_for_the_manifest() -> None:
    """Broken if a newcomer is given up because it does not have the manifest yet either."""
    swarm = PieceScheduler(random.Random(1))
    swarm.connected("new", Ranges())
    assert isinstance(swarm.next("new", NOW_S), Wait)
    swarm.connected("old", Ranges((0, 1)))
    assert swarm.next("old", NOW_S) == RequestManifest()


def test_a_slow_peer_is_asked_little_ahead() -> None:
    """Broken if a peer of a few bytes a second is given megabytes to bring."""
    swarm = swarm_of(1000, "a", "b")
    pace(swarm, "a", 2 * PIECE)
    assert [run.count for run in ask_all(swarm, "a")] == [1, 1]
    pace(swarm, "b", 1e9)
    assert len(ask_all(swarm, "b")) == 8


def test_runs_by_rate_and_time() -> None:
    """Broken if a run takes a fast peer no time, or a slow one for ever."""
    for bytes_s, pieces in ((PIECE, 1), (2 * PIECE / DEFAULT_TUNING.run_s, 2), (1e9, 4)):
        swarm = swarm_of(1000, "a")
        pace(swarm, "a", bytes_s)
        assert ask(swarm, "a").count == pieces


def test_stealing() -> None:
    """Broken if a fast peer stands idle while a slow one has all the work left."""
    swarm = swarm_of(24, "slow", "fast")
    pace(swarm, "fast", 1e9)
    slow = ask_all(swarm, "slow")
    swarm.arrived("slow", slow[0], slow[0].first, 1, NOW_S + 1)
    later_s = NOW_S + 1
    decision = swarm.next("fast", later_s)
    assert isinstance(decision, RequestRun)
    last = slow[-1]
    assert decision.run.end == last.end, "the end of what comes last is taken first"
    stolen = numbers([decision.run])
    while isinstance(decision := swarm.next("fast", later_s), RequestRun):
        deliver(swarm, "fast", decision.run)
        stolen += numbers([decision.run])
    assert swarm.pieces_stolen == len(set(stolen)) == len(stolen)
    if slow[0].count > 1:
        assert slow[0].first + 1 not in stolen, "the piece under way is left to its owner"
    assert swarm.unneeded("slow", last)
    assert not swarm.unneeded("slow", slow[0])


def test_what_a_silent_peer_has_under_way_is_stolen_too() -> None:
    """Broken if a paused peer holds the last piece of a download."""
    swarm = swarm_of(8, "paused", "b")
    paused = ask_all(swarm, "paused")
    swarm.verified(0, 0)
    assert swarm.next("b", NOW_S) == Wait()
    silent_s = NOW_S + DEFAULT_TUNING.steal_after_s
    got: list[int] = []
    while isinstance(decision := swarm.next("b", silent_s), RequestRun):
        got += numbers([decision.run])
        deliver(swarm, "b", decision.run)
        silent_s += DEFAULT_TUNING.steal_after_s
    assert sorted(got) == numbers(paused)
    assert swarm.done


def test_nobody_steals_what_comes_in_a_moment() -> None:
    """Broken if equal peers fetch everything twice."""
    swarm = swarm_of(24, "a", "b")
    pace(swarm, "a", 1e8)
    pace(swarm, "b", 1e8)
    ask_all(swarm, "a")
    for run in ask_all(swarm, "b"):
        deliver(swarm, "b", run)
    assert swarm.next("b", NOW_S) == Wait()


def test_a_piece_is_late_only_after_the_usual_time_of_a_piece() -> None:
    """Broken if peers on slow links request pieces twice, because each takes over a second."""
    swarm = swarm_of(2)
    swarm.connected("a", Ranges((0, 1)))
    swarm.connected("b")
    held, brought = ask(swarm, "a"), ask(swarm, "b")
    swarm.arrived("b", brought, brought.first, brought.count, NOW_S + 1)
    swarm.ended("b", brought)
    assert swarm.next("b", NOW_S + 1.5) == Wait(0.5)
    assert swarm.next("b", NOW_S + DEFAULT_TUNING.steal_after_pieces) == RequestRun(held)


def test_a_peer_without_a_missing_piece_is_not_polled() -> None:
    """Broken if each idle connection of a crowd asks ten times a second what to do."""
    swarm = swarm_of(8, "a")
    swarm.connected("idle", Ranges())
    requested = ask(swarm, "a")
    assert swarm.next("idle", NOW_S) == Wait(1.0)
    assert not swarm.could_send("idle", requested)
    swarm.announced("idle", requested.first, 1)
    assert swarm.could_send("idle", requested)


def test_endgame_is_the_last_resort_and_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if the end of a download waits for one peer, or doubles its traffic."""
    tune(monkeypatch, endgame_bytes_max=2 * PIECE)
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PieceMap([8 * PIECE], PIECE))
    swarm.connected("a", FEW)
    ask_all(swarm, "a")
    late_s = NOW_S + 1
    for peer in ("b", "c", "d"):
        swarm.connected(peer, FEW)
        assert swarm.next(peer, late_s) == Wait(), "there are free pieces, just not for them"
    swarm.verified(4, 4)
    assert swarm.next("b", NOW_S) == Wait(), "they may come in a moment"
    one, two = swarm.next("b", late_s), swarm.next("c", late_s)
    assert isinstance(one, RequestRun) and isinstance(two, RequestRun)
    assert one.run != two.run
    assert swarm.next("d", late_s) == Wait()
    assert swarm.pieces_doubled == one.run.count + two.run.count == 2
    swarm.ended("b", one.run)
    assert swarm.missing() == FEW
    assert not swarm.free_count, "it still belongs to the first one"


def test_endgame_goes_on_when_the_second_peer_hangs_too() -> None:
    """Broken if two peers that hang hold up the last piece while an honest one has it."""
    swarm = swarm_of(1, "a", "b")
    ask_all(swarm, "a")
    second = swarm.next("b", NOW_S + 1)
    assert isinstance(second, RequestRun)
    swarm.connected("c")
    assert swarm.next("c", NOW_S + 1) == Wait(), "the second one was asked only now"
    assert swarm.next("c", NOW_S + 2) == second


def test_wrong_bytes_ban_a_peer() -> None:
    """Broken if a liar is asked again, or nobody can read why it was not."""
    swarm = swarm_of(8, "a", "b")
    ask_all(swarm, "a")
    swarm.ban("a", "sent wrong bytes for piece 3")
    assert swarm.next("a", NOW_S) == GiveUp("sent wrong bytes for piece 3")
    swarm.ban("a", "later trouble")
    swarm.connected("a")
    assert swarm.next("a", NOW_S) == GiveUp("sent wrong bytes for piece 3")
    assert dict(swarm.banned) == {"a": "sent wrong bytes for piece 3"}
    assert numbers(ask_all(swarm, "b")) == list(range(8))


def test_a_refusal_ends_a_source() -> None:
    """Broken if a peer that lost its file is asked for ever, or called a liar."""
    swarm = swarm_of(8, "a", "b")
    ask_all(swarm, "a")
    swarm.refused("a", "answered damaged")
    assert swarm.next("a", NOW_S) == GiveUp("answered damaged")
    assert not swarm.banned
    assert numbers(ask_all(swarm, "b")) == list(range(8))


def test_a_busy_peer_is_asked_again_when_it_said() -> None:
    """Broken if a full peer is asked at once, or never again."""
    swarm = swarm_of(8, "a")
    swarm.busy("a", NOW_S + 0.5)
    assert swarm.next("a", NOW_S) == Wait(0.5)
    assert isinstance(swarm.next("a", NOW_S + 0.5), RequestRun)


def test_idle_peers_are_disconnected() -> None:
    """Broken if places are held by peers that have nothing to give."""
    swarm = swarm_of(8)
    swarm.connected("a", Ranges())
    assert isinstance(swarm.next("a", NOW_S), Wait)
    assert swarm.next("a", NOW_S + DEFAULT_TUNING.idle_close_s) == Disconnect()
    swarm.announced("a", 3, 1)
    assert swarm.next("a", NOW_S + DEFAULT_TUNING.idle_close_s) == RequestRun(Run(3, 1))


def test_false_announcements() -> None:
    """Broken if a peer can tell of pieces that do not exist."""
    swarm = swarm_of(8)
    swarm.connected("a", Ranges((0, 1)))
    with pytest.raises(BadRequest, match=r"announced pieces 7-8 of 8"):
        swarm.announced("a", 7, 2)
    swarm.announced("b", 7, 2)  # nobody we know
    swarm.announced("a", 0, 8)
    swarm.announced("a", 0, 8)
    assert swarm.availability(0) == 1
    assert swarm.has_of("a") == Ranges((0, 8))


def test_a_bitmap_before_the_manifest_is_cut_to_what_there_is() -> None:
    """Broken if the padding of a bitmap is taken for pieces."""
    swarm = PieceScheduler(random.Random(1))
    swarm.connected("a", Ranges((0, 16)))
    swarm.connected("b", Ranges((2, 16)))
    swarm.described(PieceMap([9 * PIECE], PIECE))
    assert [swarm.availability(piece) for piece in range(9)] == [1, 1] + [2] * 7
    assert swarm.has_of("b") == Ranges((2, 9))
    swarm.lost("a")
    assert [swarm.availability(piece) for piece in range(9)] == [0, 0] + [1] * 7


def test_manifest_of_a_slow_peer() -> None:
    """Broken if a peer that is paused before it sent the manifest holds a download."""
    swarm = PieceScheduler(random.Random(1))
    swarm.connected("a")
    swarm.connected("b")
    assert swarm.next("a", NOW_S) == RequestManifest()
    assert swarm.next("b", NOW_S) == Wait()
    assert swarm.next("b", NOW_S + DEFAULT_TUNING.manifest_wait_s) == RequestManifest()
    assert swarm.next("a", NOW_S + 2 * DEFAULT_TUNING.manifest_wait_s) == Wait()


def test_only_what_is_wanted() -> None:
    """Broken if unwanted files of a tree are fetched, or a part of one never ends."""
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PieceMap([20 * PIECE], PIECE), Ranges((3, 5), (9, 10)))
    swarm.connected("a")
    runs = ask_all(swarm, "a")
    assert numbers(runs) == [3, 4, 9]
    for run in runs:
        deliver(swarm, "a", run)
    assert swarm.done
    assert swarm.bytes_verified == 3 * PIECE


def test_preferred_first() -> None:
    """Broken if a reader waits for pieces while others are fetched."""
    swarm = swarm_of(1000, "a")
    swarm.prefer(500, 6)
    swarm.prefer(20, 2)
    assert ask(swarm, "a") == Run(20, 2)
    assert ask(swarm, "a") == Run(500, 4)
    assert ask(swarm, "a") == Run(504, 2)


def test_done() -> None:
    """Broken if a download ends early, or never."""
    swarm = swarm_of(8, "a")
    for run in ask_all(swarm, "a"):
        assert not swarm.done
        deliver(swarm, "a", run)
    assert swarm.done
    assert swarm.next("a", NOW_S) == Done()
    assert not swarm.missing()
    assert swarm_of(0).done


def test_the_state_can_be_read() -> None:
    """Broken if a log of a stuck download says nothing."""
    swarm = swarm_of(8, "a")
    ask_all(swarm, "a")
    swarm.ban("b", "lies")
    assert re.fullmatch(
        r"<Swarm 0/8 verified, 0 free, asked=\{'a': \[('\d-\d'(, )?)+\]\}, banned=\['b'\]>",
        repr(swarm),
    )
    assert repr(PieceScheduler(random.Random(1))).startswith("<Swarm 0/? verified")


def test_withheld() -> None:
    """Broken: a piece without a known hash is requested, and its honest sender banned."""
    swarm = swarm_of(8, "a")
    swarm.withhold(2, 8)
    assert swarm.unavailable() == Ranges()
    assert {piece for run in ask_all(swarm, "a") for piece in range(run.first, run.end)} == {0, 1}
    swarm.verified(3, 1)
    swarm.release(2, 3)
    swarm.release(2, 3)
    assert {piece for run in ask_all(swarm, "a") for piece in range(run.first, run.end)} == {2, 4}
    assert not swarm.done
    swarm.lost("a")
    assert swarm.unavailable() == Ranges((0, 3), (4, 5))


def test_late_choice() -> None:
    """Broken if pieces wait in the queue of one peer while others that have them are idle."""
    swarm = swarm_of(40, "a", "b")
    run = ask(swarm, "a")
    swarm.queued("a", run)
    assert isinstance(swarm.next("a", NOW_S), Wait), "it will say when it can send"
    assert swarm.free_count == 40
    swarm.prefer(run.first, run.count)
    assert ask(swarm, "b") == run
    swarm.turn("a", start_at=24)
    assert ask(swarm, "a").first == 24, "where it proposed to begin"
    assert isinstance(swarm.next("a", NOW_S), Wait), "the next piece is chosen in the next turn"


def test_receivers_take_turns_too() -> None:
    """Broken if a peer with a full link takes turns from those that receive little, or if four slow
    peers keep it from a fast one."""

    def asked_while_four_deliver(bytes_s: float, of_others: float, silent_s: float = 0.0) -> bool:
        swarm = swarm_of(400, "a", "b", "c", "d", "turns")
        for peer in ("a", "b", "c", "d"):
            pace(swarm, peer, of_others)
        pace(swarm, "turns", bytes_s)
        for peer in ("a", "b", "c", "d"):
            for crowded in ("turns", peer):  # there is room for a fourth
                swarm.queued(crowded, ask(swarm, crowded))
                swarm.turn(crowded)
            ask(swarm, peer)
        return isinstance(swarm.next("turns", NOW_S + silent_s), RequestRun)

    assert not asked_while_four_deliver(1e6, of_others=1e6)
    assert asked_while_four_deliver(1e6, of_others=1e6, silent_s=DELIVERING_S), "they are slow"
    assert asked_while_four_deliver(1e6, of_others=1e6 / MUCH_FASTER - 1)


def test_receivers_decline_only_turns_that_others_wait_for() -> None:
    """Broken if a fast link is fed by four slow peers because all were crowded once, or if a reader
    waits for a piece that only a fifth one has."""
    peers = [f"peer-{number}" for number in range(8)]

    def swarm_with_turns() -> PieceScheduler:
        swarm = swarm_of(4000, *peers)
        for peer in peers:
            pace(swarm, peer, 1e6)
            swarm.queued(peer, ask(swarm, peer))
            swarm.turn(peer)
        return swarm

    swarm = swarm_with_turns()
    for peer in peers[:4]:
        ask(swarm, peer)
    assert isinstance(swarm.next(peers[4], NOW_S), Wait)
    swarm.prefer(3999, 1)
    ask(swarm, peers[4])
    swarm = swarm_with_turns()
    for peer in peers[:4]:
        run = ask(swarm, peer)
        swarm.arrived(peer, run, run.first, run.count, NOW_S)
        swarm.ended(peer, run)
        run = ask(swarm, peer)  # without a turn: no other peer is waiting for this one
        swarm.arrived(peer, run, run.first, 1, NOW_S)
    for peer in peers[4:]:
        ask(swarm, peer)


def test_only_what_has_begun_is_finished_first() -> None:
    """Broken if peers that were refused request the same pieces again, and never the others."""
    swarm = swarm_of(40, "a", "b")
    refused = ask(swarm, "a")
    swarm.ended("a", refused)
    swarm.turn("b", start_at=(refused.first + 20) % 40)
    begun = ask(swarm, "b")
    assert begun.first == (refused.first + 20) % 40, "where it proposed to begin"
    swarm.arrived("b", begun, begun.first, 1, NOW_S)
    swarm.ended("b", begun)
    assert ask(swarm, "a") == Run(begun.first + 1, begun.count - 1)


def test_a_peer_that_never_gives_a_turn_is_left() -> None:
    """Broken if sixteen peers that only promise hold up a download."""
    swarm = swarm_of(40, "a")
    swarm.queued("a", ask(swarm, "a"))
    assert isinstance(swarm.next("a", NOW_S), Wait)
    assert isinstance(swarm.next("a", NOW_S + DEFAULT_TUNING.idle_close_s), Disconnect)


def test_busy_peers_are_named() -> None:
    """Broken if a download stays with those that have no time for it."""
    swarm = swarm_of(40, "a", "b")
    swarm.busy("b", NOW_S + 1.0)
    assert swarm.busy_peers(NOW_S) == ["b"]
    assert swarm.busy_peers(NOW_S + 1.0) == []


def test_more_over_more_connections() -> None:
    """Broken if added connections get no requests, or keep them in a crowd."""
    swarm = swarm_of(1000, "a")
    swarm.widened("a", 6)
    assert len(ask_all(swarm, "a")) == 4 * DEFAULT_TUNING.requests_in_flight_max
    crowd = swarm_of(1000, "a", "b", "c", "d")
    crowd.widened("a", 6)
    assert len(ask_all(crowd, "a")) == DEFAULT_TUNING.requests_in_flight_crowd
