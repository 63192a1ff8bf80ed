"""The form of health checks."""

from __future__ import annotations

from tracker_raft.admin.monitoring import health

CHECKS = {"disk": "", "read": "no leader"}


def test_one_failure_is_enough() -> None:
    """Broken: clients are sent to a tracker that cannot serve them."""
    response = health.respond(CHECKS)
    assert (response.status, response.body) == (503, b"[+]disk ok\n[-]read failed: no leader\n")
    assert health.respond({"disk": ""}).status == 200


def test_a_check_can_be_excluded() -> None:
    """Broken: an operator cannot keep trackers in service while he knows of a fault."""
    response = health.respond(CHECKS, excluded=("read", "none"))
    assert response.status == 200
    assert response.body.endswith(b"[+]read excluded: ok\nthere is no check 'none'\n")


def test_strangers_get_no_reasons() -> None:
    """Broken: whoever reaches the port learns about the inside of the cluster."""
    assert b"no leader" not in health.respond(CHECKS, reasons=False).body
    assert b"no leader" not in health.respond_one(CHECKS, "read", reasons=False).body


def test_one_check() -> None:
    """Broken: a probe of one check fails for another one."""
    assert health.respond_one(CHECKS, "disk").status == 200
    assert health.respond_one(CHECKS, "read").status == 503
    assert health.respond_one(CHECKS, "other").status == 404
