"""help() shows a class by task and without its internal members, which work as all others do."""

import abc
import inspect
import pydoc
from unittest import mock

import pytest

from tracker_raft.support.member_groups import EVERYDAY, grouped, members_of


@grouped({"Names": "tag untag"}, internal="heartbeat")
class Client:
    """A client.

    Applications use these calls::

        lookup(name)  find a version

    Close it.
    """

    def lookup(self, name): ...

    def tag(self): ...

    def untag(self): ...

    def heartbeat(self, peer):
        return peer


@grouped({"Names": "retag", "Others": "aclose"}, twin=Client)
class Twin:
    """A twin."""

    lookup = tag = retag = aclose = None


def test_the_docstring_lists_the_everyday_calls_and_then_the_groups():
    assert Client.__doc__ == Client().__doc__
    assert Client.__doc__.split("\n\n") == [
        "A client.",
        "Applications use these calls::",
        "    lookup(name)  find a version",
        "The other members, by task::",
        "    Names: tag, untag",
        "Close it.",
    ]


def test_a_twin_takes_the_groups_of_the_members_that_it_has():
    wanted = {EVERYDAY: ["lookup"], "Names": ["tag", "retag"], "Others": ["aclose"]}
    assert members_of(Twin).groups() == wanted


@pytest.mark.parametrize("thing", [Client, Client()], ids=["class", "instance"])
def test_only_help_leaves_out_an_internal_member(thing):
    assert "heartbeat" not in pydoc.plain(pydoc.render_doc(thing))
    assert "heartbeat" in dict(inspect.getmembers(thing))
    mock.Mock(spec=thing).heartbeat("p")
    with pytest.raises(TypeError):
        mock.create_autospec(thing).heartbeat()
    with mock.patch.object(thing, "heartbeat", autospec=True):
        assert isinstance(thing.heartbeat.mock, mock.Mock)


def test_a_subclass_may_have_any_metaclass_and_help_shows_its_overrides():
    class Single(type):
        pass

    class Abstract(Client, abc.ABC):
        pass

    class Mine(Client, metaclass=Single):
        def heartbeat(self, peer):
            return super().heartbeat(peer).upper()

    assert (Abstract().heartbeat("p"), Mine().heartbeat("p")) == ("p", "P")
    assert "heartbeat" not in pydoc.plain(pydoc.render_doc(Client))
    assert "heartbeat(self, peer)" in pydoc.plain(pydoc.render_doc(Mine))


def test_pydoc_is_wrapped_once():
    pydoc.render_doc(Client)
    wrapped = pydoc.visiblename
    pydoc.render_doc(Client)
    assert pydoc.visiblename is wrapped
