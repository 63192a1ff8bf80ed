"""An agent reports each failure with a code, which follows from the error and not its words."""

import errno

import pytest
from fleet.core_host import Host
from in_memory import tmp_path as tmp_path

from peer.files.destination import NoSpace, explained
from peer.fleet.agent.causes import code_of
from peer.fleet.store.refusal import NoRoom
from peer.transfer.download.errors import NoSource
from tracker_raft import FailureCode
from tracker_raft.client.trust.decision import UntrustedSigner
from tracker_raft.errors import LocalError, NotTrusted
from tracker_raft.fleet.protocol.agents import REPORTS_MAX


def failed(host, name="a"):
    (row,) = host.trackers.rollout(name).hosts
    assert row.state == "failed"
    return row


def fail_with(monkeypatch, call, error):
    def fail(*_, **__):
        with explained("write"):
            raise error

    monkeypatch.setattr(Host, call, fail)


@pytest.mark.parametrize(
    ("call", "error", "code"),
    [
        ("fetch", NoRoom("why"), "no_room"),
        ("fetch", NoSpace("why"), "no_room"),
        ("fetch", OSError(errno.ENOSPC, "kein Speicherplatz"), "no_room"),
        ("fetch", OSError(errno.EDQUOT, "Disk quota exceeded"), "no_room"),
        ("fetch", OSError(errno.EIO, "Input/output error", "/data/no space"), "other"),
        ("fetch", NoSource("a peer has no room for this connection"), "no_source"),
        ("verify", UntrustedSigner("why"), "untrusted_signer"),
        ("verify", NotTrusted("it is not signed"), "other"),
    ],
)
def test_the_kind_of_an_error_reaches_the_client(tmp_path, monkeypatch, call, error, code):
    fail_with(monkeypatch, call, error)
    host = Host(tmp_path)
    host.place("a", "a")
    host.wait(2)
    assert failed(host).to_dict()["code"] == code
    assert [*filter(failed(host).has_failed_with, FailureCode)] == [code]


def test_an_older_cluster_shows_the_cause_by_its_phrase(tmp_path, monkeypatch):
    fail_with(monkeypatch, "fetch", OSError(errno.ENOSPC, "No space left on device"))
    host = Host(tmp_path, version=9)
    host.place("a", "a")
    host.wait(2)
    assert failed(host).code == ""
    assert [*filter(failed(host).has_failed_with, FailureCode)] == ["no_room"]


@pytest.mark.full
def test_failures_that_do_not_fit_a_heartbeat_have_codes_too(tmp_path):
    host, names = Host(tmp_path), [f"n{number}" for number in range(REPORTS_MAX + 2)]
    for name in names:
        host.place(name, name, has_source=False)
    host.wait(5)
    assert {failed(host, name).code for name in names} == {"no_source"}


def test_an_error_takes_a_code_only_from_one_that_it_rewords():
    error = LocalError("why")
    error.__context__ = NoRoom("it was being handled")
    assert code_of(error) is FailureCode.OTHER
    error.__cause__ = None  # as by "raise ... from None"
    assert code_of(error) is FailureCode.NO_ROOM
    error.__cause__ = error
    assert code_of(error) is FailureCode.OTHER
