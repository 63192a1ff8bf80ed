"""Public calls take the text of p2p.toml, refuse wrong types, and warn when they do nothing."""

import copy
import gc
import math
import re
import subprocess
import sys
import warnings
from contextlib import nullcontext
from datetime import timedelta
from functools import partial
from inspect import currentframe

import pytest
from public_api import FUNCTIONS, METHODS, parameters

import peer
from peer.assembly.fetching_peer import parts_of
from tracker_raft import BadArgument, BadRequest, ClientConfig, TrackerClient, testing
from tracker_raft.support.arguments import Duration, Labels, Rate, Size, checked

NOWHERE = ["127.0.0.1:1"]
EVERY = FUNCTIONS | METHODS
WRONG = {
    "Duration": [True, b"1", [1], math.nan, -1, "soon", "-5s", timedelta(seconds=-1)],
    "Size": [True, b"1", [1], math.nan, -2, 1.5, "much", "5M/s"],
    "Rate": [True, b"1", [1], math.nan, math.inf, -1, "fast", "12Mb"],
    "Selector": [True, 1, b"a=b", ["a=b"], {"gpu": 8}, {1: "a"}, {"a": "b,c=d"}, {}],
    "Labels": [True, 1, b"a=b", ["a=b"], {"gpu": None}],
    "str": [True, 1, ["a"], b"a"],
    "str | bytes": [True, 1, ["a"]],
    "Reference": [True, 1, ["a"], b"a"],
    "Reference | bytes": [True, 1, ["a"]],
    "bytes | str": [True, 1, ["a"]],
    "bytes": [True, 1, "a"],
    "int": [True, "1", 1.5, -2, [1]],
    "bool": ["no", 2, [], b""],
    "str | os.PathLike[str]": [True, 1, b"a", ["a"]],
    "str | Sequence[str]": [True, 1, b"a", [1], {"a": "b"}],
    "Sequence[str]": ["a", b"a", 1, [None], {"a": "b"}],
    "Sequence[str | Address]": ["a:1", 1, [1]],
    "threading.Event": [True, "a"],
    "Level": ["newest", 1],
}


def wrong_values(annotation):
    kind = annotation.removesuffix(" | None").removesuffix(" | Literal[-1]")
    values = [1, "a"] if kind.startswith("Callable") else WRONG.get(kind, [])
    refuses_none = values and kind != "bool" and not annotation.endswith("| None")
    return [*values, None] if refuses_none else values


@pytest.mark.parametrize("name", EVERY)
def test_a_wrong_type_is_refused_by_name_before_anything_is_done(name):
    """Without ``self`` and the other arguments, a call that began would raise another error."""
    for one in parameters(EVERY[name]):
        for value in wrong_values(one.annotation):
            with pytest.raises(BadArgument, match=rf"^{one.name}( is .*, expected |: )"):
                EVERY[name](**{one.name: value})
        is_internal = (EVERY[name].__doc__ or "").startswith("Internal")
        if re.search(r"(?<!requests)(?<!operations)_s$|_bytes$|^on$", one.name) and not is_internal:
            assert re.match("Duration|Rate|Size|Selector", one.annotation), one.name


@checked
def given(time: Duration = 0, size: Size = 0, rate: Rate = 0, labels: Labels = ""):
    return time, size, rate, labels


def test_text_and_dicts_become_plain_values():
    assert given("1h30m", "2KiB", "8Mbit", {"zone": "a", "gpu": "h200"}) == (
        *(5400, 2048, 1_000_000),
        "gpu=h200,zone=a",
    )
    assert given(time=timedelta(minutes=2), size=5e9, rate=50e6) == (120, 5 * 10**9, 5 * 10**7, "")
    assert peer.PeerLimits(stall_timeout_s="2m", up_bytes_s="1M", progress_bytes_min="1KiB") == (
        peer.PeerLimits(stall_timeout_s=120, up_bytes_s=10**6, progress_bytes_min=1024)
    )
    assert ClientConfig(deadline_s="1m").deadline_s == 60
    assert peer.Settings(down_bytes_s="50M").down_bytes_s == 50_000_000
    with pytest.raises(BadArgument, match="trackers is 'a:1', expected a list"):
        peer.Settings(trackers="a:1")
    with peer.Peer(NOWHERE, down_bytes_s="50M", agent=False) as one:
        assert parts_of(one).settings.down_bytes_s == 50_000_000


def test_the_trackers_get_the_converted_values(monkeypatch):
    def refuse(operation, deadline, level):
        raise LookupError(operation.on, operation.ttl_ms, deadline.seconds)

    with TrackerClient(NOWHERE) as client:
        monkeypatch.setattr(client._requester, "call", refuse)
        with pytest.raises(LookupError) as sent:
            client.place("m", {"zone": "a", "gpu": "h200"}, ttl_s="1h", deadline_s="2m")
    assert sent.value.args == ("gpu=h200,zone=a", 3_600_000, 120)


@pytest.mark.parametrize("caught", [BadRequest, TypeError, ValueError, AttributeError])
def test_released_programs_still_catch_the_error(caught):
    with pytest.raises(caught, match="no argument 'tracker'") as raised:
        peer.share("a", tracker=NOWHERE)
    assert type(copy.copy(raised.value)) is BadArgument  # as pickle does it


def test_none_is_no_flag():
    @checked
    def flagged(flag: bool = True):
        return flag

    with pytest.raises(BadArgument, match="flag is None, expected True or False"):
        flagged(None)


LAZY = {
    name: function
    for name, function in FUNCTIONS.items()
    if "context manager" in function.__doc__ or name == "peer.follow"
} | {
    "History.fault": testing.History().fault,
    "Chaos": partial(testing.Chaos, nemeses=[nullcontext]),
    "tracker_raft.testing.partition": partial(testing.partition, groups=[]),
}


@pytest.mark.parametrize("name", LAZY)
def test_a_call_that_does_nothing_warns_at_its_line(name):
    argument = object() if name.startswith(("tracker_raft", "Chaos")) else "a"
    with pytest.warns(RuntimeWarning, match="does nothing until") as seen:
        line = (LAZY[name](argument), currentframe().f_lineno)[1]
        if not seen:
            gc.collect()  # an object with a thread refers to itself
    places = [(one.filename, one.lineno) for one in seen if one.category is RuntimeWarning]
    assert places == [(__file__, line)]


def test_a_block_that_is_used_does_not_warn():
    history = testing.History()
    with warnings.catch_warnings(record=True) as seen:
        warnings.simplefilter("always")
        with history.fault("entered"):
            pass
        history.fault("decorator")(lambda: None)()
        gc.collect()
    assert [one.name for one in history.faults] == ["entered", "decorator"]
    assert [one for one in seen if one.category is RuntimeWarning] == []


@pytest.mark.full
def test_a_share_that_is_kept_until_the_end_warns_by_default():
    program = "import peer\nshared = peer.share('a')\nshared.content"
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    assert "no attribute 'content': share() does nothing until it is entered" in said
    assert "<string>:2: RuntimeWarning: share() does nothing" in said


@pytest.mark.full
@pytest.mark.parametrize("module", ["node", "raft.engine.replication"])
def test_importing_the_engine_leaves_the_socket_module_alone(module):
    program = f"import socket, tracker_raft.{module}; print(socket.inet_ntop(2, bytes(4)))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "0.0.0.0\n"
