"""Where pieces come plain although there is a base, and how a sender works ahead."""

import threading
from contextlib import ExitStack
from dataclasses import replace

import pytest
from peer_limits import be_patient
from peer_world import QUICK
from test_deltas import MB, Versions, noise, stepped, travelled

from peer.transfer.delta import sending
from peer.transfer.delta.base import Base
from peer.transfer.delta.choice import Choice
from peer.transfer.delta.exchange import DeltaExchange
from peer.transfer.delta.parts import Part

SIZE = 6 * MB


@pytest.fixture
def versions(tmp_path, monkeypatch):
    be_patient(monkeypatch.setattr)
    with ExitStack() as ends:
        yield Versions(tmp_path, ends)


@pytest.fixture
def fast_link(monkeypatch):
    """Plain pieces win as soon as a run has come by deltas."""
    took = []
    monkeypatch.setattr(Choice, "took", lambda *_, is_plain: took.append(is_plain))
    monkeypatch.setattr(Choice, "takes_plain", lambda _, size: bool(took))
    return took


@pytest.mark.full
@pytest.mark.parametrize("limit", [None, "up_bytes_s", "down_bytes_s"])
def test_only_a_metered_fast_link_keeps_to_deltas(versions, fast_link, limit):
    limits = replace(QUICK, **({limit: 10**10} if limit else {}))
    versions.publisher = versions.peer(limits=limits)
    old = noise(5 * SIZE)
    versions.publish(old, stepped(old), keeps_old=True)
    sent = travelled(versions.update(peer=versions.peer(limits=limits)))
    assert set(fast_link) == ({False} if limit else {False, True})
    assert (sent <= 0.03 * len(old)) == bool(limit)


def test_a_later_connection_knows_that_its_peer_is_metered(versions, fast_link, monkeypatch):
    outlined, chosen = DeltaExchange.outlined, []

    def then_connect(exchange, run, result):
        delta = outlined(exchange, run, result)
        fast_link.append(False)
        later = DeltaExchange(exchange.deltas, exchange._peer, bytes)
        chosen.append(later.suits(run, saves_bytes=False))
        return delta

    monkeypatch.setattr(DeltaExchange, "outlined", then_connect)
    versions.publisher = versions.peer(limits=replace(QUICK, up_bytes_s=10**10))
    versions.publish(noise(SIZE), stepped(noise(SIZE)), keeps_old=True)
    versions.update()
    assert chosen[0]


def test_prepared_patches_are_made_at_the_same_time_and_once(versions, monkeypatch):
    versions.publish(noise(SIZE), stepped(noise(SIZE)), keeps_old=True)
    seeder = versions.publisher._service.start().seeder
    content = seeder.announcements.find(versions.shared.record.content)
    base, spans = Base.at(versions.directory / "v1"), list(content.manifest.pieces.spans(0, 2))
    requests = [(content, one, [Part(0, one.length, one.offset)], b"old", base) for one in spans]
    both, made = threading.Barrier(2), []

    def make(data, reference):
        made.append(both.wait(60))
        return b"patch"

    monkeypatch.setattr(sending, "make_patch", make)
    seeder.deltas.prepare_payload(*requests[1])
    assert [seeder.deltas.payload(*one) for one in requests] == [[b"patch"]] * 2
    assert len(made) == 2
