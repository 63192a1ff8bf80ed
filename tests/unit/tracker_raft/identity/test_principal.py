"""Roles and principals, what each may do, and the line that lets others join."""

import pytest

from tracker_raft.errors import BadRequest, Forbidden
from tracker_raft.identity import rights
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.protocol.operation_list import BY_NAME

KEY = "ab" * 32
LINE = JoinToken.parse(f"p2p+join://10.0.0.1:7000,[::1]:7000/{'A' * 43}/{'B' * 27}")


def test_every_operation_has_a_least_role() -> None:
    """Broken: an operation without a row would be refused to everybody."""
    assert rights.LEAST_ROLE.keys() == BY_NAME.keys()


@pytest.mark.parametrize(
    ("role", "operation", "allowed"),
    [
        (AccessRole.READER, "lookup", True),
        (AccessRole.READER, "publish", False),
        (AccessRole.PUBLISHER, "publish", True),
        (AccessRole.PUBLISHER, "log", False),
        (AccessRole.OPERATOR, "add_node", True),
        (AccessRole.TRACKER, "add_node", True),
        (AccessRole.TRACKER, "format_disk", False),
    ],
)
def test_a_role_may_do_no_more_than_its_rows(
    role: AccessRole, operation: str, allowed: bool
) -> None:
    """Broken: a reader could publish, or a publisher read the log."""
    principal = Principal(role, "ann", KEY)
    if allowed:
        rights.check(principal, operation)
        return
    with pytest.raises(Forbidden, match="nothing was done"):
        rights.check(principal, operation)


def test_without_a_certificate_one_may_only_join() -> None:
    """Broken: strangers can read names, or nobody can join."""
    assert BY_NAME.keys() > rights.ANONYMOUS
    for operation in BY_NAME:
        if operation in rights.ANONYMOUS:
            rights.check(None, operation)
        else:
            with pytest.raises(Forbidden, match="p2p-cluster join"):
                rights.check(None, operation)


def test_a_principal_survives_its_uri() -> None:
    """Broken: a certificate would name somebody else than was admitted."""
    principal = Principal(AccessRole.TRACKER, "n1", KEY)
    assert Principal.parse(principal.uri) == principal
    assert Principal.of({"subjectAltName": (("URI", principal.uri),)}) == principal


@pytest.mark.parametrize(
    "uri",
    [
        "",
        f"p2p://tracker/n1/{KEY}/x",
        f"p2p://root/n1/{KEY}",
        f"p2p://tracker/../{KEY}",
        f"p2p://tracker/n1/{KEY[:-1]}",
        f"https://tracker/n1/{KEY}",
    ],
)
def test_another_uri_is_no_principal(uri: str) -> None:
    """Broken: a foreign certificate could pass as one of ours."""
    with pytest.raises(BadRequest):
        Principal.parse(uri)


@pytest.mark.parametrize(
    "certificate", [None, {}, {"subjectAltName": (("DNS", "a"),)}, {"subjectAltName": ()}]
)
def test_a_certificate_without_one_uri_is_no_principal(certificate: dict | None) -> None:
    """Broken: a connection without a certificate of ours could pass."""
    with pytest.raises(BadRequest):
        Principal.of(certificate)


def test_a_join_line_survives_copying() -> None:
    """Broken: the line that 'invite' prints could not be used."""
    assert JoinToken.parse(f"\n  {LINE}\n") == LINE
    assert len(LINE.secret) == 20
    assert len(LINE.authority) == 32


@pytest.mark.parametrize(
    "text",
    [
        "10.0.0.1:7000",
        str(LINE)[:-1],
        str(LINE) + "/x",
        str(LINE).replace("A", "*", 1),
        str(LINE).replace(":7000", ""),
        "p2p+join://" + "a:1," * 2000 + "a:1/x/y",
    ],
)
def test_a_damaged_join_line_is_refused_without_showing_the_secret(text: str) -> None:
    """Broken: half a line would be sent to a tracker, or its secret would stand in a log."""
    with pytest.raises(BadRequest) as caught:
        JoinToken.parse(text)
    assert "BBBB" not in str(caught.value)
    assert "BBBB" not in repr(LINE)
    assert repr(LINE.secret) not in repr(LINE)
