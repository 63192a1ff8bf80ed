"""Dataclasses with deferred methods behave as those of the standard library."""

import copy
import dataclasses
import inspect
import itertools
from typing import ClassVar

import pytest

from tracker_raft.support import structs

FLAGS = ("frozen", "slots", "eq", "repr", "kw_only")
OPTIONS = [
    *(dict(zip(FLAGS, on, strict=True)) for on in itertools.product((False, True), repeat=5)),
    {},
    {"frozen": True, "order": True},
    {"unsafe_hash": True},
]


def outcome(call):
    try:
        return call()
    except (TypeError, AttributeError, ValueError) as error:
        return type(error), str(error)


def behaviour(decorator, options):
    @decorator(**options)
    class Point:
        """A point."""

        kind: ClassVar[str] = "point"
        x: int
        y: tuple = dataclasses.field(default_factory=tuple)
        note: str = dataclasses.field(default="", compare=False, repr=False)
        fixed: int = dataclasses.field(default=7, init=False)

        def __post_init__(self):
            if self.x < 0:
                raise ValueError("negative")

    @dataclasses.dataclass(frozen=options.get("frozen", False))
    class Child(Point):
        z: int = 0

    @decorator(**options)
    class Longer(Point):
        """A point with a further field."""

        z: int = 0

    one, same, other = Point(x=1), Point(x=1, note="n"), Point(x=2)
    calls = [
        lambda: str(inspect.signature(Point)),
        lambda: [(field.name, field.kw_only) for field in dataclasses.fields(Point)],
        lambda: (Point.__match_args__, repr(Point.__dataclass_params__), sorted(vars(Point))),
        lambda: repr(one).partition(" at 0x")[0],
        lambda: (one == same, one == other, one == 1, one != same),
        lambda: hash(one) == hash(same),
        lambda: (one < other, one >= other),
        lambda: dataclasses.astuple(Point(3, (4,))),
        lambda: Point(),
        lambda: Point(x=-1),
        lambda: dataclasses.asdict(dataclasses.replace(one, x=5)),
        lambda: dataclasses.astuple(copy.deepcopy(same)),
        lambda: one.__reduce_ex__(4)[2],
        lambda: dataclasses.astuple(Child(x=1, z=2)),
        lambda: dataclasses.astuple(Longer(x=1, z=2)),
        lambda: (str(inspect.signature(Longer)), vars(Longer).get("__slots__")),
        lambda: (Longer(x=1) == Longer(x=1), Longer(x=1) == Longer(x=1, z=1), Longer(x=1) == one),
        lambda: setattr(Longer(x=1), "z", 9),
        lambda: setattr(one, "x", 9),
        lambda: setattr(Child(x=1), "x", 9),
        lambda: delattr(one, "x"),
    ]
    return [outcome(call) for call in calls]


@pytest.mark.parametrize("options", OPTIONS, ids=str)
def test_it_behaves_as_the_standard_decorator(options):
    assert behaviour(structs.dataclass, options) == behaviour(dataclasses.dataclass, options)


@pytest.mark.parametrize("flag", ["slots", "kw_only"])
@pytest.mark.parametrize("in_base", [True, False])
def test_a_subclass_may_have_other_options_than_its_base(flag, in_base):
    def described(decorator):
        @decorator(frozen=True, **{flag: in_base})
        class Base:
            a: int = 1

        @decorator(frozen=True, **{flag: not in_base})
        class Child(Base):
            b: int = 2

        child = Child(5)
        return child.a, child.b, str(inspect.signature(Child)), vars(Child).get("__slots__")

    assert described(structs.dataclass) == described(dataclasses.dataclass)


def test_only_the_methods_that_are_used_are_compiled():
    @structs.dataclass(frozen=True, slots=True)
    class Point:
        x: int

    def compiled():
        names = ("__init__", "__repr__", "__eq__", "__hash__")
        return [name for name in names if inspect.isfunction(vars(Point)[name])]

    assert compiled() == []
    assert Point(1).x == 1
    assert compiled() == []
    assert [Point(x).x for x in range(100)] == [*range(100)]
    assert compiled() == ["__init__"]


@pytest.mark.parametrize("options", OPTIONS, ids=str)
def test_the_first_instance_takes_its_arguments_as_later_ones_do(options):
    def first(decorator, given, named):
        @decorator(**options)
        class Row:
            a: int
            b: int = dataclasses.field(default=2, kw_only=True)
            c: list = dataclasses.field(default_factory=list)
            made: list = dataclasses.field(default_factory=list, init=False)
            fixed: int = dataclasses.field(default=7, init=False)

        return outcome(lambda: dataclasses.astuple(Row(*given, **named)))

    for count, names in itertools.product(range(4), ("", "a", "b", "a c", "b c", "made", "self")):
        arguments = range(10, 10 + count), {name: name for name in names.split()}
        assert first(structs.dataclass, *arguments) == first(dataclasses.dataclass, *arguments)


def test_the_standard_library_sees_a_class_only_when_it_is_used(monkeypatch):
    seen, standard = [], dataclasses.dataclass

    def counted(cls, **options):
        seen.append(cls.__name__)
        return standard(cls, **options)

    monkeypatch.setattr(dataclasses, "dataclass", counted)

    @structs.dataclass(frozen=True, slots=True)
    class Point:
        x: int

    assert seen == []
    assert dataclasses.asdict(Point(1)) == {"x": 1}
    assert seen == ["Point"]


def test_methods_of_the_class_itself_stay():
    @structs.dataclass(frozen=True)
    class Point:
        x: int

        def __repr__(self):
            return "own"

        def __hash__(self):
            return 5

    assert (repr(Point(1)), hash(Point(1))) == ("own", 5)


def test_a_field_that_an_old_pickle_lacks_gets_its_default():
    @structs.dataclass(frozen=True, slots=True)
    class Grown:
        old: int
        new: str = "default"

    (loaded := Grown.__new__(Grown)).__setstate__([1])
    assert loaded == Grown(1)
