"""An incomplete declaration of an operation fails when its module is imported."""

import pytest

from tracker_raft.machine.handlers.dispatch import handler, require_handlers
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.operation import Operation, control, internal, names_written, read, write
from tracker_raft.protocol.operation_list import by_name
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.roles import PUBLISHER
from tracker_raft.protocol.trackers import Ping
from tracker_raft.versions import NEWEST

WHOLE = {"since": NEWEST, "role": PUBLISHER, "names": "name", "phrase": "pinned {name}"}


def declare(**declared):
    @write("pin", **declared)
    class Pin(Operation, frozen=True):
        name: str

        def audit(self, ok):
            yield 0, self.name, ""

    return Pin


def test_a_whole_declaration_makes_an_operation():
    """Broken: the refusals below would prove nothing."""
    pin = declare(**WHOLE).from_wire({"name": "team/a"})
    assert pin.to_wire() == {"op": "pin", "name": "team/a"}
    assert names_written(pin) == ("team/a",)
    assert [*pin.audit({})] == [(0, "team/a", "")]


@pytest.mark.parametrize("key", WHOLE)
def test_nothing_can_be_left_out(key):
    """Broken: a write has no version gate, role, namespace check or audit row."""
    with pytest.raises(TypeError, match=key):
        declare(**{other: value for other, value in WHOLE.items() if other != key})


@pytest.mark.parametrize(
    ("key", "value"), [("since", 0), ("since", NEWEST + 1), ("names", "nmae"), ("phrase", None)]
)
def test_a_declaration_must_fit_its_class(key, value):
    """Broken: the mistake shows when the log is applied, on every tracker."""
    with pytest.raises(TypeError, match=key):
        declare(**{**WHOLE, key: value})


def test_a_phrase_needs_audit_rows():
    """Broken: a write that was meant to be audited leaves no row."""
    with pytest.raises(TypeError, match="audit"):

        @write("pin", **WHOLE)
        class Pin(Operation, frozen=True):
            name: str


def test_each_class_has_a_declaration_and_a_name_of_its_own():
    """Broken: an operation takes over the rights of another."""

    class Pin(Lookup):
        pass

    with pytest.raises(TypeError, match="Pin lacks"):
        by_name([Pin])
    with pytest.raises(TypeError, match="two operations"):
        by_name([declare(**WHOLE), declare(**WHOLE)])


@pytest.mark.parametrize(
    "decorate",
    [
        write("pin", since=1, role=PUBLISHER, names=None, phrase=None),
        read("pin", role=PUBLISHER),
        internal("pin", since=1, phrase=None),
        control("pin", role=PUBLISHER, phrase=None, logged_since=1),
    ],
)
def test_what_the_machine_runs_needs_a_handler(decorate):
    """Broken: applying the operation raises on every tracker."""
    with pytest.raises(TypeError, match=r"no @handler .* for pin"):
        require_handlers([decorate(type("Pin", (Operation,), {}))])


@pytest.mark.parametrize(
    ("cls", "error"),
    [(Tag, "two handlers"), (Ping, "not a"), (declare(**WHOLE), "operation_list.py")],
)
def test_a_handler_is_the_only_one_of_a_listed_operation(cls, error):
    """Broken: a handler replaces another, or is never called."""

    def run(op: cls, tables, call):
        return {}

    with pytest.raises(TypeError, match=error):
        handler(run)
