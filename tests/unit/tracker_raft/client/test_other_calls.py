"""The methods that a client loads at their first use behave as inherited ones do."""

import functools
import inspect
from importlib import import_module
from unittest import mock

import pytest

from tracker_raft import TrackerClient
from tracker_raft.client.other_calls import MEMBERS
from tracker_raft.errors import BadArgument, LocalError
from tracker_raft.support import late_members


class Calls:
    pause_s = 2

    def wait(self, deadline_s: float) -> float:
        return deadline_s + self.pause_s


@pytest.fixture
def client_class():
    @late_members.late_members(__name__, {"Calls": "pause_s wait"})
    class Late:
        pass

    class Client(Late):
        pass

    return Client


def test_the_table_has_each_member_of_its_classes_once():
    """Broken: the client lacks a new method, or one of two that have the same name."""
    for path, listed in MEMBERS.items():
        module, _, name = path.rpartition(".")
        members = vars(getattr(import_module(f"tracker_raft.{module}"), name))
        assert set(listed.split()) == {one for one in members if one[:2] != "__"} - {"tickets"}
    names = " ".join(MEMBERS.values()).split()
    assert len(names) == len(set(names))
    assert set(names) <= vars(TrackerClient).keys(), "a tracer that reads vars() would miss them"
    assert not [name for name in names if f"def {name}(" in inspect.getsource(TrackerClient)]


def test_the_first_call_checks_its_arguments(client_class):
    with pytest.raises(BadArgument, match="deadline_s"):
        client_class().wait([])
    assert client_class().wait("1m") == 62


def test_a_subclass_reaches_a_method_that_is_not_loaded_yet(client_class):
    class Patient(client_class):
        def wait(self, deadline_s):
            return 10 * super().wait(deadline_s)

    assert [Patient().wait(1), Patient().wait(1), client_class().wait(1)] == [30, 30, 3]


def test_a_patch_knows_the_signature_and_is_undone(client_class):
    with mock.patch.object(client_class, "wait", autospec=True, return_value=7):
        assert client_class().wait(1) == 7
        with pytest.raises(TypeError):
            client_class().wait()
    assert client_class().wait(1) == 3


def test_a_program_can_wrap_each_function_of_each_base(client_class):
    """Broken: a tracer misses the methods that were not loaded yet."""
    called = []

    def traced(function):
        @functools.wraps(function)
        def call(*arguments):
            called.append(function.__name__)
            return function(*arguments)

        return call

    for base in client_class.__mro__:
        for name, member in [*vars(base).items()]:
            if inspect.isfunction(member):
                setattr(base, name, traced(member))
    assert [client_class().wait(1), client_class().wait(2)] == [3, 4]
    assert called == ["wait", "wait"]
    assert [*inspect.signature(client_class().wait).parameters] == ["deadline_s"]


def test_a_mock_has_the_methods(client_class):
    client = mock.create_autospec(client_class, instance=True)
    client.wait(1)
    with pytest.raises(TypeError):
        client.wait()


def test_a_module_that_cannot_be_read_is_a_local_error_and_is_tried_again(client_class):
    failure = OSError(24, "Too many open files")
    unreadable = mock.patch.object(late_members, "import_module", side_effect=failure)
    with unreadable, pytest.raises(LocalError, match="cannot load a part of this library"):
        client_class().wait(1)
    assert client_class().wait(1) == 3
