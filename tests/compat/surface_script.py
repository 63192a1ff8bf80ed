"""A program for every release: prints one line for each thing that a caller can rely on.

The arguments are dotted names to look at beside ``__all__``, which leaves out deprecated ones.
"""

import dataclasses
import inspect
import re
import sys
from importlib import import_module, util
from pathlib import Path

import click

PACKAGES = ("tracker_raft", "peer", "tracker_raft.testing")
SUB_PACKAGES = ("peer.fsspec", "tracker_raft.testing.linearizability")


def is_ours(thing):
    return (getattr(thing, "__module__", None) or "").partition(".")[0] in PACKAGES


def parameters(name, function):
    every = [one for one in inspect.signature(function).parameters.values() if one.name != "self"]
    for position, one in enumerate(every):
        if one.kind is one.VAR_KEYWORD:
            if typed := re.fullmatch(r"Unpack\[(\w+)\]", str(one.annotation)):
                for key in inspect.unwrap(function).__globals__[typed[1]].__annotations__:
                    yield from (f"{name}({key}=)", f"{name}({key}=) is optional")
            continue
        yield f"{name}({one.name}=)"
        if one.kind is not one.KEYWORD_ONLY:
            yield f"{name}({one.name}=) at {position}"
        if one.default is not one.empty:
            yield f"{name}({one.name}=) is optional"


def members(name, cls):
    fields = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else ()
    # dir() would leave out the names that a class of 0.6.0 hides from help() and completion.
    for member in {*type.__dir__(cls), *(field.name for field in fields)}:
        if not member.startswith("_"):
            yield f"{name}.{member}"
            value = getattr(cls, member, None)
            if inspect.isroutine(value) and callable(value) and is_ours(value):
                yield from parameters(f"{name}.{member}", value)
    if issubclass(cls, BaseException):
        yield from (f"{name} is caught as {base.__name__}" for base in cls.__mro__[1:])


def exported(name):
    package, _, attribute = name.rpartition(".")
    if not hasattr(import_module(package), attribute):
        return
    value = getattr(import_module(package), attribute)
    yield f"export {name}"
    if inspect.isclass(value):
        yield from members(name, value)
        if is_ours(value.__init__):
            yield from parameters(name, value.__init__)
    elif inspect.isfunction(value):
        yield from parameters(name, value)


def flags(name, command):
    yield name
    for one in command.params:
        if isinstance(one, click.Option):
            for spelling in (*one.opts, *one.secondary_opts):
                yield f"{name} {spelling}"
                yield from (f"{name} {spelling} {to}" for to in getattr(one.type, "choices", ()))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for inner in command.list_commands(context):
            yield from flags(f"{name} {inner}", command.get_command(context, inner))


def exists(module):
    try:
        return util.find_spec(module) is not None
    except ModuleNotFoundError:  # nor does its package
        return False


def surface(more):
    packages = [import_module(name) for name in PACKAGES if util.find_spec(name)]
    names = {*more}
    for one in (*packages, *map(import_module, filter(exists, SUB_PACKAGES))):
        names.update(f"{one.__name__}.{name}" for name in getattr(one, "__all__", ()))
    for name in names:
        yield from exported(name)
    for package in packages:
        for path in Path(package.__file__).parent.rglob("*.py"):
            yield from re.findall(r'"(P2P_[A-Z_]+)"', path.read_text(encoding="utf-8"))
    cli = import_module("peer.cli")
    main = import_module("peer.cli.group").main if hasattr(cli, "__path__") else cli.main
    yield from flags("p2p-cluster", main)


if __name__ == "__main__":
    print("\n".join(sorted(set(surface(sys.argv[1:])))))
