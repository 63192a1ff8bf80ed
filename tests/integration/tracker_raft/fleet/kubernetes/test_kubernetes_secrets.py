"""The pods of the chart join by themselves: with a real tracker, and a stand-in for the API."""

from __future__ import annotations

from copy import replace

import pytest
from click.testing import CliRunner
from fleet.kubernetes_api import (
    METRICS,
    NAMES,
    admit,
    line_of,
    look,
    open_roles,
)
from fleet.kubernetes_api import api as api
from fleet.kubernetes_api import server as server
from joining_driver import aged, founded, host, works  # noqa: F401 host is a fixture

from tracker_raft.cli.access import invite
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.addresses import after_renewal
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.client.trust.renewing import renew_by_key
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import Conflict, Forbidden, Unavailable
from tracker_raft.fleet.kubernetes import decisions
from tracker_raft.fleet.kubernetes.admission import admit_tracker
from tracker_raft.fleet.kubernetes.decisions import (
    LINE_S,
    NODES_SECRET,
    TRACKERS_SECRET,
    LineChange,
)
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole
from tracker_raft.origins.protocol.hashed_files import MIRROR_NAMESPACE
from tracker_raft.origins.shared_layers import close_mirror


def test_the_first_tracker_bootstraps_only_when_all_volumes_are_empty(api, tmp_path):
    """Broken: after a reinstall, a first tracker without its volume begins a second cluster."""
    for other, missing in (("n2", "n2, n3 to start"), ("n3", "for n3 to start")):
        with pytest.raises(Unavailable, match=missing):
            admit_tracker(api, "n1", NAMES, tmp_path / "n1")
        with pytest.raises(Unavailable, match="waiting for a join token"):
            admit_tracker(api, other, NAMES, tmp_path / other)
    assert admit_tracker(api, "n1", NAMES, tmp_path / "n1") is None
    api.change(api.secret(TRACKERS_SECRET), {"line": b"damaged"})
    with pytest.raises(Unavailable, match="valid join token"):
        admit_tracker(api, "n1", NAMES, tmp_path / "n1")


def test_a_change_of_a_secret_that_somebody_else_changed_is_refused(api):
    before = api.secret(NODES_SECRET)
    api.change(before, {"line": b"first"})
    with pytest.raises(Conflict):
        api.change(before, {"line": b"second"})
    assert "first" not in repr(api.secret(NODES_SECRET))


@pytest.mark.parametrize(
    ("left_s", "is_needed", "change"),
    [
        (LINE_S, True, LineChange.KEEP),
        (LINE_S / 2, True, LineChange.REPLACE),
        (None, True, LineChange.REPLACE),
        (LINE_S, False, LineChange.END),
        (None, False, LineChange.KEEP),
    ],
)
def test_a_line_is_replaced_at_half_of_its_time(left_s, is_needed, change):
    line = JoinToken((), b"authority", b"secret")
    lines = {} if left_s is None else {line.token: left_s}
    assert decisions.line_change(line, lines, b"authority", is_needed=is_needed) is change
    assert decisions.line_change(line, lines, b"new", is_needed=is_needed) is LineChange.REPLACE


@pytest.mark.full
def test_lines_are_open_only_while_they_are_needed(api, server, host, tmp_path):  # noqa: F811
    server.is_read_only = True
    assert len(look(api, host)) == 3
    assert open_roles(host) == []
    assert [one.name for one in host.operator.certificates() if one.role != "tracker"] == []
    server.is_read_only = False
    api.change(api.secret(TRACKERS_SECRET), {"empty.n2": b"1"})
    assert look(api, host) == look(api, host) == []
    assert open_roles(host) == ["reader", "tracker"]
    assert sorted(api.secret(TRACKERS_SECRET).data) == ["line", "members"]
    assert admit_tracker(api, "n2", NAMES, tmp_path / "n2") == line_of(api, TRACKERS_SECRET)

    assert look(api, host, names=["n1"]) == []
    assert open_roles(host) == ["reader"]
    with pytest.raises(Unavailable, match="remove-node n1"):
        admit_tracker(api, "n1", NAMES, tmp_path / "lost")
    server.secrets.clear()
    assert admit_tracker(api, "n1", NAMES, host.data_dir / credentials.DIRECTORY) is None


@pytest.mark.full
def test_each_new_line_of_nodes_may_read_the_shared_layers(api, host, tmp_path):  # noqa: F811
    """Broken: a node that joins an hour after close-mirror pulls alone, or old lines pile up."""

    def renewed():
        host.operator.end_join_line(line_of(api, NODES_SECRET).token)
        assert look(api, host) == []
        return line_of(api, NODES_SECRET).token.hex()

    assert look(api, host) == []
    used = renewed()
    list(close_mirror(host.operator, [used]))
    admit(api, tmp_path / "node")
    _, newest = renewed(), renewed()
    members = host.operator.namespace_members(MIRROR_NAMESPACE)
    assert {one.key for one in members if one.role == "reader"} == {used, newest}


@pytest.mark.full
def test_a_node_replaces_only_a_key_of_another_cluster(api, host, tmp_path):  # noqa: F811
    """Broken: no agent starts after a reinstall, or a revoked node takes the next line."""
    place = tmp_path / "node"
    with founded(tmp_path) as former:
        old = join_cluster(former.line(), place, "gpu1").principal.key
    Credentials(place).keep_trackers(map(str, host.line().trackers))  # as in one namespace
    assert look(api, host) == []
    own = admit(api, place)
    assert own.principal.key != old
    aged(host, own, 8)
    assert admit(api, place).principal == own.principal
    assert works(place)

    host.operator.revoke(own.principal.key)
    aged(host, own, 8)
    assert look(api, host) == []
    with pytest.raises(Forbidden, match="no new key by itself"):
        admit(api, place)
    assert admit(api, tmp_path / "new-node").principal.role is AccessRole.READER


@pytest.mark.full
def test_a_node_learns_a_replaced_authority_before_it_starts(api, host, tmp_path):  # noqa: F811
    """Broken: the pod of a node that was away during 'rotate-ca' starts with the old authority."""
    assert look(api, host) == []
    before = admit(api, tmp_path / "node").principal
    state = host.operator.rotate_authorities(deadline_s=60)
    assert look(api, host) == []
    assert line_of(api, NODES_SECRET).authority.hex() == state.id
    admit(api, tmp_path / "node")
    own = Credentials(tmp_path / "node")
    assert (own.authority.hex(), own.principal) == (state.id, before)


@pytest.mark.full
def test_a_kept_identity_is_renewed_until_it_is_revoked(api, host, tmp_path):  # noqa: F811
    """Broken: Prometheus stops scraping after a week."""
    assert look(api, host) == []
    place = tmp_path / "mounted"

    def age(days):
        credentials.install(place, api.secret(METRICS.secret).data)
        aged(host, own := Credentials(place), days)
        api.change(api.secret(METRICS.secret), {credentials.CERTIFICATE: own.certificate})
        return own

    young = age(1)
    assert look(api, host) == []
    assert api.secret(METRICS.secret).data[credentials.CERTIFICATE] == young.certificate
    age(8)
    assert look(api, host) == []
    credentials.install(place, api.secret(METRICS.secret).data)
    renewed = Credentials(place)
    assert (renewed.principal, renewed.has_expired()) == (young.principal, False)
    assert renewed.trackers()
    host.operator.revoke(age(4).principal.key)
    (problem,) = look(api, host)
    assert "p2p-metrics was not renewed" in problem


@pytest.mark.full
def test_a_client_keeps_the_address_through_which_it_joined(host, tmp_path):  # noqa: F811
    """Broken: after its first renewal, a publisher outside knows only the pods' names."""
    via = replace(host.line().trackers[0], host="localhost")
    done = CliRunner().invoke(invite, ["--via", str(via), "--data-dir", str(host.data_dir)])
    line = JoinToken.parse(done.stdout)
    assert line.trackers == (via,)
    own = join_cluster(line, tmp_path / "ann", "ann")
    renew_by_key(own, [via], Deadline(60), ClientConfig())
    assert via in own.trackers()


def test_a_renewal_through_a_member_drops_former_members():
    member, former = Address("a", 1), Address("b", 1)
    assert after_renewal([member, former], ["a:1", "c:1"], member) == ["a:1", "c:1"]


@pytest.mark.parametrize("via", ["", "no-port", ",".join(["a:1"] * 17)])
def test_invite_refuses_bad_addresses(via):
    done = CliRunner().invoke(invite, ["--via", via])
    assert done.exit_code == 2
    assert "--via" in done.stderr
