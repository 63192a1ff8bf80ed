"""A class shows its everyday names, and the others keep working."""

import abc
import inspect
import pydoc
import rlcompleter
from typing import Protocol
from unittest import mock

import pytest

from tracker_raft.support.shown import Shown


class Calls(Shown, shows=""):
    def heartbeat(self, peer):
        return peer


class Client(Calls, shows="lookup"):
    tickets: int

    def __init__(self):
        self.tickets = 1

    def lookup(self):
        return "found"


def public(thing):
    return [name for name in dir(thing) if not name.startswith("_")]


def test_dir_help_and_completion_show_the_chosen_names():
    assert public(Client) == public(Client()) == ["lookup"]
    assert "heartbeat" not in pydoc.render_doc(Client)
    assert rlcompleter.Completer({"one": Client()}).attr_matches("one.") == ["one.lookup()"]
    assert Client().heartbeat("p") == "p"


@pytest.mark.parametrize("spec", [Client, Client()], ids=["class", "instance"])
def test_mocks_have_every_name(spec):
    mock.Mock(spec=spec).heartbeat("p")
    with pytest.raises(TypeError):
        mock.create_autospec(spec).heartbeat()
    with mock.patch.object(spec, "heartbeat", autospec=True):
        assert "heartbeat" in dict(inspect.getmembers(spec))


def test_a_subclass_shows_its_own_names_and_may_have_abstract_bases():
    class Finder(Protocol):
        def find(self): ...

    class Mine(Client, Finder, abc.ABC):
        def __init__(self):
            self.cache = {}

        def heartbeat(self, peer): ...

    assert public(Mine()) == ["cache", "find", "heartbeat", "lookup"]
    assert isinstance(Mine(), Client)


def test_isinstance_works_for_subclasses_and_strangers():
    class Base(Shown, shows=""):
        pass

    class Derived(Base):
        pass

    assert isinstance(Derived(), Base)
    assert not isinstance(Base(), Derived)
    assert not isinstance(1, Base)
