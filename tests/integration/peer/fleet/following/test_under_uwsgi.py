"""A follower beside a stand-in for the module of uWSGI 2.0.31 (its ``plugins/python``)."""

import os
import sys
from types import SimpleNamespace

import pytest

import peer
from peer.fleet.following import forkers, under_uwsgi
from peer.fleet.following.family import Family
from peer.fleet.following.under_uwsgi import HOOKS
from tracker_raft.errors import LocalError

WORKER = {"worker_id": lambda: 1, "masterpid": os.getppid}
NO_MASTER = {"masterpid": lambda: 0}


@pytest.fixture
def uwsgi(monkeypatch):
    """A master that loads the application."""
    module = SimpleNamespace(numproc=1, has_threads=1, opt={}, version_info=(2, 0, 31, 0, b""))
    module.worker_id, module.masterpid = lambda: 0, os.getpid
    monkeypatch.setitem(sys.modules, "uwsgi", module)
    return module


@pytest.mark.parametrize(
    ("facts", "cure"),
    [
        ({}, "--lazy-apps"),
        (NO_MASTER | {"numproc": 2}, "--lazy-apps"),
        ({"opt": {HOOKS: [True, b"Off"]}}, "--lazy-apps"),
        ({"opt": {HOOKS: b"true"}, "version_info": (2, 0, 20, 0, b"")}, "--lazy-apps"),
        ({"opt": {"py-call-osafterfork": True}}, "--lazy-apps"),
        (WORKER | {"has_threads": 0}, "--enable-threads"),
    ],
)
def test_a_start_that_would_leave_workers_behind_fails_with_the_cure(uwsgi, facts, cure):
    vars(uwsgi).update(facts)
    versions = peer.follow("m", load=print, children=False)
    with pytest.raises(LocalError, match=f"with {cure}$"):
        next(versions)


@pytest.mark.parametrize(
    "facts", [WORKER, NO_MASTER, {"masterpid": os.getppid}, {"opt": {HOOKS: True}}]
)
def test_other_starts_are_allowed(uwsgi, facts):
    vars(uwsgi).update(facts)
    under_uwsgi.check("m")


def test_only_a_fork_in_c_makes_a_worker(uwsgi):
    assert forkers.is_server(None) and not forkers.is_server(sys._getframe())


def test_a_failed_request_is_no_crash(uwsgi, monkeypatch):
    with pytest.raises(ValueError, match="request") as failed:
        int("request")
    monkeypatch.setattr(sys, "last_value", failed.value, raising=False)
    monkeypatch.setattr("threading.main_thread", lambda: SimpleNamespace(is_alive=lambda: False))
    assert not Family().has_crashed


def test_the_exit_hook_of_the_program_still_runs(uwsgi):
    calls = []
    uwsgi.atexit = lambda: calls.append("program")
    under_uwsgi.at_exit(lambda: calls.append("follower"))
    uwsgi.atexit()
    assert calls == ["program", "follower"]
