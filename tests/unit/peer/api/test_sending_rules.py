"""The pure parts of ``send``: its token, its label, its address, and who may receive."""

import pytest

from peer.api.sending import send_token, station
from peer.api.sending.admissions import Admissions
from peer.api.sending.label import Label
from peer.api.sending.receipts import Outcome
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.protocol.meta import checked_meta

TOKEN = JoinToken((Address("10.0.0.1", 7600),), bytes(range(32)), b"s" * 20)
TEXT = send_token.text_of(TOKEN)
SECRET = TEXT.rpartition("/")[2]


@pytest.mark.parametrize(
    "pasted",
    [TEXT, f"'{TEXT}'", f"p2p-cluster receive {TEXT}\r\nRegards", f"{TEXT[:40]}\n  {TEXT[40:]}"],
)
def test_a_token_is_read_as_it_was_pasted(pasted):
    assert send_token.parse(pasted) == TOKEN


@pytest.mark.parametrize(
    ("text", "advice"),
    [(TEXT[:-3], "incomplete"), (str(TOKEN), "p2p-cluster join"), ("photos", "begins with")],
)
def test_another_text_is_refused_without_its_secret(text, advice):
    with pytest.raises(BadRequest, match=advice) as refusal:
        send_token.parse(text)
    assert SECRET[:10] not in str(refusal.value)


@pytest.mark.parametrize("name", ["logo@2x.png", "a, b=c\n%20", "漢" * 85])
@pytest.mark.parametrize("count", [0, 3, 500])
def test_any_label_fits_the_metadata_and_counts_what_it_cannot_name(name, count):
    label = Label.fitting(name, [f"é,{number}/.git" for number in range(count)], "f" * 16)
    assert Label.from_meta(checked_meta(label.to_meta())) == label
    assert (label.name, len(label.left_out) + label.unnamed) == (name, count)
    assert bool(label.left_out_in_words()) == bool(count)


@pytest.mark.parametrize("name", ["", ".", "..", "%2E%2E", "a%2Fb", "/etc", "a%00"])
def test_a_name_that_leads_elsewhere_is_refused(name):
    with pytest.raises(BadRequest):
        Label.from_meta({"name": name})


@pytest.fixture
def machine(monkeypatch):
    hosts = ["10.0.0.1", "fd00::1"]
    monkeypatch.setattr(station, "hosts_of_this_machine", lambda: hosts)
    monkeypatch.setattr(station.own_addresses, "is_own", [*hosts, "127.0.0.1"].__contains__)


@pytest.mark.parametrize(
    ("listen", "host", "port"),
    [
        (None, "10.0.0.1", 7600),
        ("9000", "10.0.0.1", 9000),
        (":9000", "10.0.0.1", 9000),
        ("0.0.0.0:9000", "10.0.0.1", 9000),
        ("127.0.0.1", "127.0.0.1", 7600),
        ("fd00::1", "fd00::1", 7600),
        ("[fd00::1]:9000", "fd00::1", 9000),
    ],
)
def test_listen_takes_a_host_a_port_or_both(machine, listen, host, port):
    places = station.places_for(listen)
    assert places[0] == Address(host, port)
    assert (len(places) > 1) == (port == 7600)


@pytest.mark.parametrize("listen", ["192.0.2.7", "127.0.0.1:65535", "0"])
def test_listen_refuses_what_cannot_work(machine, listen):
    with pytest.raises(BadRequest, match="--listen"):
        station.places_for(listen)


def with_receivers(places, **names):
    admissions = Admissions(places)
    admissions.joined(names)
    return admissions


def test_each_key_counts_once_and_a_stranger_never():
    admissions = with_receivers(2, aa="ann", bb="bob")
    for key in "aa", "aa", "cc":
        admissions.reported(key, Outcome.RECEIVED, has_sent=True)
    assert (admissions.is_done, admissions.received) == (False, ("ann",))
    admissions.reported("bb", Outcome.RECEIVED, has_sent=True)
    assert (admissions.is_done, admissions.failure()) == (True, None)


@pytest.mark.parametrize(("places", "has_sent"), [(1, False), (2, True)])
def test_giving_up_frees_the_place_once(places, has_sent):
    admissions = with_receivers(places, aa="ann")
    for outcome in Outcome.GAVE_UP, Outcome.GAVE_UP, Outcome.RECEIVED:
        admissions.reported("aa", outcome, has_sent=has_sent)
    assert (admissions.open_places, admissions.is_done, admissions.received) == (places, False, ())


@pytest.mark.parametrize("outcome", [Outcome.GAVE_UP, Outcome.PART])
def test_the_sender_fails_if_its_receiver_has_had_bytes_but_not_everything(outcome):
    admissions = with_receivers(1, aa="ann")
    admissions.reported("aa", outcome, has_sent=True)
    assert (admissions.open_places, admissions.is_done) == (0, True)
    assert "ann" in str(admissions.failure())
