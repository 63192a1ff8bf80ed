"""Runs under any release. ``dump FILE`` pickles public objects, and ``load FILE`` reads them.

Both print each object on a line. A class is public if a package exports it, if it is an error, or
if a field or a result of a public class can have it.
"""

import dataclasses
import importlib
import inspect
import pickle
import pkgutil
import re
import sys
from pathlib import Path

import peer
import tracker_raft
import tracker_raft.testing


def is_ours(thing):
    return inspect.isclass(thing) and thing.__module__.startswith(("peer", "tracker_raft"))


def named_by(cls):
    """Return the classes that the fields of ``cls``, and the results of its methods, can have."""
    for base in filter(is_ours, cls.__mro__):
        texts = [*vars(base).get("__annotations__", {}).values()]
        methods = (one for name, one in vars(base).items() if not name.startswith("_"))
        texts += [getattr(one, "__annotations__", {}).get("return", "") for one in methods]
        scope = vars(sys.modules[base.__module__])
        for found in map(scope.get, re.findall(r"\w+", str(texts))):
            if is_ours(found) and (dataclasses.is_dataclass(found) or issubclass(found, tuple)):
                yield found


def errors_below(cls):
    return {cls}.union(*map(errors_below, cls.__subclasses__()))


def public_classes():
    packages = tracker_raft, peer, tracker_raft.testing
    for package in packages[:2]:
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.endswith("__main__"):
                importlib.import_module(module.name)
    exported = (getattr(package, name) for package in packages for name in package.__all__)
    errors = errors_below(tracker_raft.P2PError)
    found = {*filter(is_ours, exported), *(one for one in errors if one.__name__[0] != "_")}
    while more := {one for cls in found for one in named_by(cls)} - found:
        found |= more
    return sorted(found, key=lambda cls: (cls.__module__, cls.__qualname__))


def results():
    """Return what real calls give. An agent must run."""
    Path("file").write_text("weights")
    with tracker_raft.TrackerClient() as client:
        pushed = peer.push("file", "model", tag="stable")
        found = [pushed, client.place("model@stable"), client.wait_for_rollout("model@stable")]
        found += [client.lookup("model"), [*client.placements()], [*client.agents()]]
        found += [client.peers(pushed.record.content), client.copies("model")]
        return [*found, peer.fetch("model", "copy"), peer.list_files("model")]


def shown(thing):
    """Return the name of a class, or the class and all fields of an object."""
    if inspect.isclass(thing):
        return thing.__qualname__
    if dataclasses.is_dataclass(thing):
        pairs = ((one, getattr(thing, one.name)) for one in dataclasses.fields(thing))
        # A later release may add a keyword field, which an older pickle leaves at its default.
        values = [value for one, value in pairs if not (one.kw_only and value == one.default)]
        return type(thing).__name__ + shown(values)
    return f"({', '.join(map(shown, thing))})" if isinstance(thing, list | tuple) else repr(thing)


if __name__ == "__main__":
    action, file = sys.argv[1:]
    if action == "dump":
        things = [*results(), *public_classes()]
        Path(file).write_bytes(pickle.dumps([*map(pickle.dumps, things)]))
    else:
        things = []
        for one in pickle.loads(Path(file).read_bytes()):  # noqa: S301 the test has written them
            try:
                things.append(pickle.loads(one))  # noqa: S301
            except (AttributeError, ImportError) as error:
                things.append(error)
    print(*map(shown, things), sep="\n")
