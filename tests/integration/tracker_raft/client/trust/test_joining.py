"""From a join line to a certificate, and back out: with a tracker process and real connections."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from copy import replace
from datetime import timedelta
from pathlib import Path

import pytest
from authorities import NOW
from joining_driver import WAIT_S, Host, aged, founded, free_addresses, node, works
from joining_driver import host as host
from patient import patient_client
from ports import free_port
from waiting import wait_until

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust import joining
from tracker_raft.client.trust.joining import Joined, ensure_joined, join_cluster
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    Damaged,
    Forbidden,
    LocalError,
    NotFound,
    P2PError,
)
from tracker_raft.identity import authority, credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import Issuer
from tracker_raft.identity.principal import AccessRole
from tracker_raft.protocol.access import RenewCertificate

pytestmark = pytest.mark.full


DAY_S = 86_400


def test_a_line_gives_the_role_that_it_was_made_for(host: Host, tmp_path: Path) -> None:
    """Broken: nobody can join, or everybody who joins can do everything."""
    joined = join_cluster(host.line(AccessRole.PUBLISHER), tmp_path / "ann", "ann")
    assert (joined.principal.role, joined.principal.name) == (AccessRole.PUBLISHER, "ann")
    assert not list((tmp_path / "ann").glob("*-key.pem"))  # the authorities' keys
    with patient_client(identity=joined, trackers=joined.trackers()) as ann:
        assert list(ann.files()) == []
        with pytest.raises(Forbidden, match="needs role operator"):
            ann.join_line()
    (row,) = (one for one in host.operator.certificates() if one.name == "ann")
    assert (row.key, row.role, row.revoked) == (joined.principal.key, "publisher", False)


def test_trackers_are_among_the_keys(host: Host) -> None:
    """Broken: the key of a stolen tracker cannot be found, so it cannot be revoked."""

    def trackers() -> list[str]:
        return [one.name for one in host.operator.certificates() if one.role == "tracker"]

    wait_until(trackers, "its key", WAIT_S)
    assert trackers() == ["n1"]


def test_an_interrupted_join_goes_on_with_the_same_line(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a crash, or a reply that is lost in a failover, makes a line for one useless."""
    line = host.line()

    def fail(*_: object) -> None:
        raise LocalError("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(joining.credentials, "install", fail)
        with pytest.raises(LocalError):
            join_cluster(line, tmp_path / "ann", "ann")
    assert Credentials.found(tmp_path / "ann") is None
    assert join_cluster(line, tmp_path / "ann", "ann").principal.name == "ann"
    with pytest.raises(Forbidden, match="as often as it allows"):
        join_cluster(line, tmp_path / "bob", "bob")


def test_the_secret_is_sent_to_the_right_cluster_only(host: Host, tmp_path: Path) -> None:
    """Broken: who answers in place of the tracker gets the secret, and joins with it."""
    line = host.line()
    with pytest.raises(Forbidden, match="the secret was not sent"):
        join_cluster(replace(line, authority=bytes(32)), tmp_path / "ann", "ann")
    (left,) = (one for one in host.operator.open_join_lines() if one.id == line.token)
    assert left.uses == 1
    host.operator.end_join_line(line.token)
    with pytest.raises(Forbidden, match="not valid"):
        join_cluster(line, tmp_path / "ann", "ann")


def test_an_impostor_at_one_address_keeps_nobody_from_joining(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: another cluster at the old address of one tracker makes all join lines useless."""
    line = host.line()
    old, ask = Address("127.0.0.1", free_port()), joining._ask_authority

    def answer(address: Address, deadline: Deadline, config: ClientConfig) -> tuple[bytes, ...]:
        return (b"another authority",) if address == old else ask(address, deadline, config)

    monkeypatch.setattr(joining, "_ask_authority", answer)
    joined = join_cluster(replace(line, trackers=(old, *line.trackers)), tmp_path / "ann", "ann")
    assert joined.authority == line.authority


def test_only_the_first_certificate_is_compared_and_trusted() -> None:
    """Broken: an impostor appends its own authority to the right one, and gets the secret."""
    right, wrong = (Issuer.create().trackers.certificate for _ in range(2))
    assert credentials.der_of(right + wrong) == credentials.der_of(right)
    assert credentials.der_of(right) != credentials.der_of(wrong)


def test_a_guessed_secret_costs_no_log_entry(host: Host, tmp_path: Path) -> None:
    """Broken: strangers fill the log and the disks of all trackers."""
    before = host.logged("use_token")
    with pytest.raises(Forbidden, match="not valid"):
        join_cluster(replace(host.line(), secret=bytes(20)), tmp_path / "eve", "eve")
    assert host.logged("use_token") == before


def test_a_second_tracker_with_the_same_id_is_refused_in_time(host: Host, tmp_path: Path) -> None:
    """Broken: who forgets --id spends the line on a certificate that is of no use."""
    line = host.line(AccessRole.TRACKER)
    with pytest.raises(Conflict, match="n1 is a member"):
        join_cluster(line, tmp_path / "n1", "n1", tracker=True)
    joined = join_cluster(line, tmp_path / "n2", "n2", tracker=True)
    assert Issuer.load(joined.directory) == Issuer.load(host.data_dir / credentials.DIRECTORY)


@pytest.mark.parametrize("role", [AccessRole.TRACKER, AccessRole.OPERATOR])
def test_a_line_for_the_other_kind_stays_unused(
    host: Host, tmp_path: Path, role: AccessRole
) -> None:
    """Broken: a user who pastes the line for a tracker gets its rights and the authorities' keys,
    and a tracker with a user's line spends it for nothing."""
    line, is_tracker = host.line(role), role is AccessRole.TRACKER
    with pytest.raises(Forbidden, match="it was not used"):
        join_cluster(line, tmp_path / "n5", "n5", tracker=not is_tracker)
    assert join_cluster(line, tmp_path / "n5", "n5", tracker=is_tracker).principal.role is role


def test_a_tracker_that_was_admitted_begins_no_cluster_of_its_own(
    host: Host, tmp_path: Path
) -> None:
    """Broken: after a crash while it joined, a tracker is started without the line, and clients
    take its empty cluster for theirs."""
    data_dir = tmp_path / "n7"
    data_dir.mkdir(mode=0o700)
    line = host.line(AccessRole.TRACKER)
    join_cluster(line, data_dir / credentials.DIRECTORY, "n7", tracker=True)
    with node(data_dir, *free_addresses()) as process:
        assert process.wait(WAIT_S) == 1
    assert not list(data_dir.glob("log-*"))


def test_a_certificate_is_renewed_for_its_own_key_until_it_is_revoked(
    host: Host, tmp_path: Path
) -> None:
    """Broken: clients are locked out after a week, or a revoked one never is."""
    ann, bob = (join_cluster(host.line(), tmp_path / name, name) for name in ("ann", "bob"))
    requests = [
        authority.request_for(credentials.read(one.directory / credentials.KEY))
        for one in (ann, bob)
    ]
    with patient_client(ann.trackers(), identity=ann) as client:
        renewed = client.call(RenewCertificate(requests[0])).body["certificate"]
        assert renewed.splitlines()[0].decode() == ann.principal.uri
        with pytest.raises(BadRequest, match="for another key"):
            client.call(RenewCertificate(requests[1]))
        host.operator.revoke(ann.principal.key)
        with pytest.raises(P2PError):
            client.call(RenewCertificate(requests[0]))
    with (
        pytest.raises(Forbidden, match="revoked"),
        patient_client(ann.trackers(), identity=ann) as client,
    ):
        client.list()


def test_a_client_saves_the_trackers_that_it_learns(host: Host, tmp_path: Path) -> None:
    """Broken: who joined before the other trackers is locked out when the first one fails."""
    ann = join_cluster(host.line(), tmp_path / "ann", "ann")
    (announced,) = ann.trackers()
    first = Address("localhost", announced.port)
    with patient_client([first], identity=ann) as client:
        client.list()
    assert ann.trackers() == (announced,), "addresses of the caller's own choice are not saved"
    ann.keep_trackers([str(first)])
    with patient_client(ann.trackers(), identity=ann) as client:
        client.list()
    assert ann.trackers() == (first, announced)


def test_a_client_renews_its_certificate_while_it_is_used(host: Host, tmp_path: Path) -> None:
    """Broken: everybody has to join again after a week."""
    ann = join_cluster(host.line(AccessRole.PUBLISHER), tmp_path / "ann", "ann")
    with patient_client(ann.trackers(), identity=ann) as client:
        client.list()
        assert ann.left_s() > 6.9 * DAY_S
    issuer = Issuer.load(host.data_dir / credentials.DIRECTORY).clients
    request = authority.request_for(credentials.read(ann.directory / credentials.KEY))
    ann.renewed(issuer.issue(request, AccessRole.PUBLISHER, "ann", NOW - timedelta(days=5)))
    assert ann.left_s() < 3 * DAY_S
    trackers = ann.trackers()
    ann.keep_trackers(["127.0.0.1:1"])
    with patient_client(trackers, identity=ann) as client:
        client.list()
        assert ann.left_s() > 6.9 * DAY_S
        client.list()
    assert Credentials(ann.directory).expires == ann.expires
    assert ann.trackers() == trackers


def test_joins_at_once_leave_one_identity(host: Host, tmp_path: Path) -> None:
    """Broken: hosts with a shared home boot together, and key and certificate do not fit."""
    line, place = host.line(uses=1), tmp_path / "identity"
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda _: ensure_joined(line, place, "ann"), range(8)))
    assert sorted(how.name for _, how in results) == ["ALREADY"] * 7 + ["NEW"]
    assert len({own.principal for own, _ in results}) == 1
    assert works(place)


def test_a_join_after_weeks_renews_the_same_key(host: Host, tmp_path: Path) -> None:
    """Broken: a service never starts again, because its line is used up; or it loses its roles."""
    line = host.line(AccessRole.PUBLISHER)
    before = join_cluster(line, tmp_path / "ann", "ann")
    aged(host, before, 20)
    assert works(before.directory), "any command renews it"
    aged(host, before, 20)
    after, how = ensure_joined(line, before.directory, "another-name")
    assert (how, after.principal, after.has_expired()) == (Joined.RENEWED, before.principal, False)


def test_a_join_never_revives_a_revoked_key(host: Host, tmp_path: Path) -> None:
    """Broken: a stolen laptop waits until its certificate has ended, and is let in again."""
    line = host.line(uses=5)
    eve = join_cluster(line, tmp_path / "eve", "eve")
    host.operator.revoke(eve.principal.key)
    aged(host, eve, 10)
    with pytest.raises(Forbidden, match="join token is not valid"):
        ensure_joined(line, eve.directory, "eve")
    assert Credentials(eve.directory).certificate == eve.certificate
    again, how = ensure_joined(host.line(), eve.directory, "eve")
    assert (how, again.principal.key == eve.principal.key) == (Joined.REPLACED, False)


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_an_old_copy_of_an_identity_works_while_its_key_is_in_use(host, tmp_path, newline):
    own = join_cluster(host.line(), tmp_path / "ci", "ci")
    aged(host, own, 300)
    for file in own.directory.iterdir():
        file.write_bytes(file.read_bytes().rstrip().replace(b"\n", newline))
    assert works(own.directory)


def test_a_key_that_has_lapsed_joins_again(host, tmp_path):
    own = join_cluster(host.line(), tmp_path / "ann", "ann")
    credentials.write(own.directory / credentials.KEY, authority.new_key())  # the log lacks it
    aged(host, own, 100)
    before = Credentials(own.directory).principal
    with pytest.raises(Forbidden, match="join TOKEN"):
        works(own.directory)
    after, how = ensure_joined(host.line(), own.directory, "laptop")
    assert (how, after.principal) == (Joined.RETURNED, before)
    assert works(own.directory)


def test_a_join_reports_a_key_that_does_not_fit(host: Host, tmp_path: Path) -> None:
    """Broken: 'already joined', although no command works."""
    line = host.line()
    place = join_cluster(line, tmp_path / "ann", "ann").directory
    credentials.write(place / credentials.KEY, authority.new_key())
    with pytest.raises(Damaged, match="join --replace"):
        ensure_joined(line, place, "ann")


def test_an_identity_from_a_secret_is_renewed_elsewhere(
    host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: pods cannot use a Secret, or only for the week that its certificate lasts."""
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    secret = tmp_path / "secret"
    aged(host, join_cluster(host.line(), secret / "..2026", "pods"), 100)
    (secret / "..data").symlink_to("..2026")
    for file in (secret / "..2026").iterdir():
        (secret / file.name).symlink_to(f"..data/{file.name}")

    def contents() -> dict[Path, object]:
        return {
            one: one.is_symlink() or one.is_dir() or one.read_bytes() for one in secret.rglob("*")
        }

    before = contents()
    assert Credentials(secret).has_expired() and works(secret)
    assert Credentials(secret).left_s() > 6.9 * DAY_S
    assert contents() == before
    assert not list((tmp_path / "state").rglob("*key.pem"))

    (secret / "..2026" / credentials.KEY).chmod(0o644)
    with pytest.raises(LocalError, match="defaultMode: 0440"):
        works(secret)
    (secret / credentials.KEY).unlink()
    (secret / credentials.KEY).symlink_to(host.data_dir / credentials.DIRECTORY / credentials.KEY)
    with pytest.raises(LocalError, match="leaves its directory"):
        works(secret)


def test_a_line_that_does_not_exist_cannot_be_ended(host: Host) -> None:
    """Broken: an operator believes that a leaked line has ended."""
    with pytest.raises(NotFound):
        host.operator.end_join_line(bytes(32))


def test_a_tracker_that_is_killed_while_it_joins_goes_on(tmp_path: Path) -> None:
    """Broken: after a crash in between, somebody has to clean up by hand, or invite again."""

    def members() -> dict[str, bool]:
        try:
            return {one.node: one.votes for one in host.operator.members()}
        except P2PError:  # with one of two voters there is no leader
            return {}

    with founded(tmp_path) as host:
        line, addresses = host.line(AccessRole.TRACKER), free_addresses()
        data_dir = tmp_path / "n2"
        identity = data_dir / credentials.DIRECTORY
        steps = {
            "its key": lambda: identity.exists() or credentials.staging(identity).exists(),
            "its certificate": (identity / credentials.CERTIFICATE).exists,
            "its log": lambda: len([*data_dir.iterdir()]) > 3,
            "membership": lambda: "n2" in members(),
            "its vote": lambda: members().get("n2"),
        }
        for what, done in steps.items():
            with node(data_dir, *addresses, "--join", str(line)):
                wait_until(done, what, WAIT_S)
        with node(data_dir, *addresses, "--join", str(line)):  # which is used up
            wait_until(lambda: members() == {"n1": True, "n2": True}, "both vote", WAIT_S)
