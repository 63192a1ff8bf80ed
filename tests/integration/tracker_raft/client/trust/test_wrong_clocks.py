"""Certificates that a wrong clock has dated, with a tracker process and real connections."""

from __future__ import annotations

import os
from collections.abc import Iterator
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from joining_driver import Host, aged, founded, works
from patient import PATIENT, patient_client
from ports import free_port

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust import joining, renewing
from tracker_raft.client.trust.joining import Joined, ensure_joined, join_cluster
from tracker_raft.config import Address
from tracker_raft.errors import Forbidden, NoTracker
from tracker_raft.identity import credentials, mounted
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.support.system import real_time

HOURS, YEARS = 2 / 24, 800
"""Errors of a clock, in days."""


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with founded(tmp_path_factory.mktemp("host")) as made:
        yield made


@pytest.fixture
def ann(host: Host, tmp_path: Path) -> Credentials:
    return join_cluster(host.line(), tmp_path / "ann", "ann")


def set_clock(monkeypatch: pytest.MonkeyPatch, ahead_days: float) -> None:
    """Shift this process's clock. That of OpenSSL stays."""
    right = real_time.time
    monkeypatch.setattr(real_time, "time", lambda: right() + ahead_days * 86_400)


@pytest.mark.parametrize("ahead_days", [HOURS, YEARS, -YEARS])
def test_a_call_renews_what_a_wrong_clock_has_issued(
    host: Host, ann: Credentials, ahead_days: float
) -> None:
    aged(host, ann, -ahead_days)
    assert not ann.is_valid()
    assert works(ann.directory)
    healed = Credentials(ann.directory)
    assert healed.is_valid() and healed.principal == ann.principal


def test_a_program_that_only_asks_one_tracker_for_its_status_renews_too(host, tmp_path):
    ann = join_cluster(host.line(AccessRole.OPERATOR), tmp_path / "ann", "ann")
    aged(host, ann, (ann.expires - datetime.now(UTC)).days - 1)
    due = ann.expires
    with patient_client(ann.trackers(), identity=ann) as client:
        client.status(ann.trackers()[0])
    assert Credentials(ann.directory).expires > due


def test_a_program_that_stays_connected_renews_too(host: Host, ann: Credentials) -> None:
    """Broken: the trackers go on serving an agent whose certificate all peers refuse."""
    with patient_client(ann.trackers(), identity=ann) as client:
        client.list()
        aged(host, ann, -HOURS)
        client.list()
        assert ann.is_valid()


def test_a_revoked_key_is_not_renewed(host: Host, ann: Credentials) -> None:
    aged(host, ann, -HOURS)
    host.operator.revoke(ann.principal.key)
    with pytest.raises(Forbidden, match="not valid yet"):
        works(ann.directory)
    assert Credentials(ann.directory).certificate == ann.certificate


def test_a_revoked_key_that_has_expired_is_refused_while_a_tracker_is_down(
    host: Host, ann: Credentials
) -> None:
    """Broken: the refusal looks like an outage, in which cached resolutions count."""
    aged(host, ann, YEARS)
    host.operator.revoke(ann.principal.key)
    trackers = [Address("127.0.0.1", free_port()), *ann.trackers()]
    with patient_client(trackers, identity=ann) as client, pytest.raises(Forbidden, match="ended"):
        client.list()


def test_join_renews_a_certificate_that_is_not_valid_yet(host: Host, ann: Credentials) -> None:
    aged(host, ann, -HOURS)
    joined, how = ensure_joined(host.line(), ann.directory, "ann")
    assert how is Joined.RENEWED and joined.is_valid() and joined.principal == ann.principal


def test_join_at_boot_warns_and_goes_on_without_clock_and_trackers(
    host: Host, ann: Credentials, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    line = replace(host.line(), trackers=(Address("127.0.0.1", free_port()),))
    ann.keep_trackers(map(str, line.trackers))
    set_clock(monkeypatch, -YEARS)
    monkeypatch.setattr(joining, "RENEW_S", 0.1)
    assert ensure_joined(line, ann.directory, "ann")[1] is Joined.ALREADY
    assert "is not valid before" in caplog.text and "this machine's clock" in caplog.text


def test_a_client_that_is_behind_works_and_is_warned_once(
    ann: Credentials, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    set_clock(monkeypatch, -HOURS)
    monkeypatch.setattr(renewing, "REDATE_S", 0.0)
    before = ann.certificate
    with patient_client(ann.trackers(), identity=ann) as client:
        for _ in range(3):
            client.list()
    assert caplog.text.count("the clock of n1 is 2h ahead of that of this machine") == 1
    assert ann.certificate == before


def test_a_client_that_is_years_ahead_sees_an_outage_that_ends_with_the_correction(
    ann: Credentials, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a running agent takes the wrong clock for a revocation, and ends."""
    before, config = ann.certificate, replace(PATIENT, deadline_s=0.5)
    with patient_client(ann.trackers(), identity=ann) as client:
        with monkeypatch.context() as patch:
            set_clock(patch, YEARS)
            said = ""
            while "clock" not in said:  # on a slow machine, the deadline may come first
                with pytest.raises(NoTracker) as failure:
                    client.list(deadline_s=config.deadline_s)
                said, config = str(failure.value), replace(config, deadline_s=2 * config.deadline_s)
                assert config.deadline_s < 60
        assert f"the clock of n1 is {YEARS}d behind that of this machine" in said
        client.list()
    assert ann.certificate == before


def test_a_mounted_certificate_from_the_future_does_not_hide_its_renewal(
    host: Host, ann: Credentials, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    aged(host, ann, -YEARS)
    monkeypatch.setenv("XDG_STATE_HOME", os.fspath(tmp_path / "state"))
    monkeypatch.setattr(mounted, "is_mounted", lambda path: True)
    given = Credentials(ann.directory)
    assert renewing.redate(given, given.trackers(), Deadline(60)) == ""
    assert Credentials(ann.directory).is_valid()
    assert credentials.read(ann.directory / credentials.CERTIFICATE) == ann.certificate
