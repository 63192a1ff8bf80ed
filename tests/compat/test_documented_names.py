"""The names and arguments that ``help()`` of the last release shows still exist."""

import json
import re

import pytest
from releases import PREVIOUS, ROOT, Release

SHOWN = """
import importlib, inspect, json, pydoc

def with_parameters(name, thing):
    yield name
    if inspect.isfunction(thing) or inspect.ismethod(thing):
        for one in inspect.signature(thing).parameters.values():
            if one.name != "self" and one.kind not in (one.VAR_KEYWORD, one.VAR_POSITIONAL):
                yield f"{name}({one.name})"

def shown(name, thing):
    yield from with_parameters(name, thing)
    if inspect.isclass(thing):
        thing.__doc__
        for member in dir(thing):
            is_public = not member.startswith("_") or member == "__init__"
            if is_public and pydoc.visiblename(member, obj=thing):
                yield from with_parameters(f"{name}.{member}", getattr(thing, member, None))

found = []
for package in map(importlib.import_module, ("peer", "tracker_raft", "tracker_raft.testing")):
    for name in {*package.__all__} & {*dir(package)}:
        found += shown(f"{package.__name__}.{name}", getattr(package, name))
print(json.dumps(found))
"""
FORMER = re.compile(
    r"^peer\.(PeerLimits|Download)\.|\((timeout_s|crew|owner|group)\)|unsourced"
    r"|Fetched.*(taken|kept)"
)
"""What the last release kept only for older programs. The changelog has the upgrade step."""


@pytest.mark.full
def test_what_help_showed_in_the_last_release_is_still_there(tmp_path):
    old, new = (
        {*json.loads(release.python("-c", SHOWN))}
        for release in (Release.of(PREVIOUS, tmp_path), Release(ROOT, tmp_path))
    )
    assert "peer.Peer.fetch(update)" in old
    assert sorted(one for one in old - new if not FORMER.search(one)) == []
