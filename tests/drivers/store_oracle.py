"""Checks a service with a store under the faults of ``tracker_service``.

No acknowledged put is lost, and no failed one appears. Reads are linearizable. Once the faults
stop, each version has its copies, and nothing else takes space.
"""

import json
import random
import socket
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from waiting import LIMIT_S, wait_until

from tracker_raft import P2PError
from tracker_raft.testing import Chaos, History, KeyValue, assert_linearizable

SERVICE = sys.executable, str(Path(__file__).with_name("store_service.py"))


def ask(service, node, *words):
    try:
        host, _, port = service.address(node).partition(":")
        with socket.create_connection((host, int(port)), 20) as connection:
            connection.sendall(json.dumps(words).encode() + b"\n")
            return json.loads(connection.makefile().read())
    except (OSError, ValueError, P2PError) as error:  # the instance may have acted on it
        return "unknown", str(error)


def has_healed(service):
    return all(ask(service, node, "wait")[0] == "ok" for node in service.nodes)


def has_only_its_copies(service):
    outcome, contents = ask(service, service.nodes[0], "contents")
    tops = [service.directory(node) / "files" for node in service.nodes]
    held = Counter(one.name for top in tops for one in top.glob("contents/*"))
    others = [
        one for top in tops for part in ("incoming", "@intake") for one in top.glob(f"{part}/*")
    ]
    files = sum(len([*top.glob("files/*/*")]) for top in tops)
    is_exact = outcome == "ok" and held == dict.fromkeys(contents, 2)
    return is_exact and not others and files == 2 * len(contents)


with_a_store = pytest.mark.tracker_service(SERVICE, ports=["web"], healed=has_healed)


def check_under(faults, tracker_service, chaos_seed):
    history, names, nemeses = History(), set(), faults.split()

    def use(node, name, text=None):
        operation = history.operation(node, ("write", name, text) if text else ("read", name))
        outcome, value = ask(
            tracker_service, node, *(("put", name, text) if text else ("read", name))
        )
        if outcome == "ok":
            operation.returned(value)
        elif outcome == "failed":
            operation.did_not_happen()
        return outcome == "ok"

    def user(me):
        chance = random.Random(me)
        for number in chaos.until(len(nemeses)):
            names.add(name := f"n{number // 8 - chance.randrange(2)}")
            text = f"{me}-{number}" if chance.random() < 0.5 else None
            use(chance.choice(tracker_service.nodes), name, text)

    with (
        Chaos(tracker_service, seed=chaos_seed, nemeses=nemeses) as chaos,
        ThreadPoolExecutor(5) as pool,
    ):
        list(pool.map(user, range(5)))
    wait_until(lambda: has_healed(tracker_service), "each version has its copies", 2 * LIMIT_S)
    wait_until(lambda: has_only_its_copies(tracker_service), "only the copies take space")
    first, *others = tracker_service.nodes
    assert all(ask(tracker_service, one, "status")[1]["unknown"] == 0 for one in (first, *others))
    tracker_service.kill(first)
    for number, name in enumerate(sorted(names)):
        wait_until(partial(use, others[number % len(others)], name), f"{name} is read")
    assert any(one.output for one in history if one.returned), "no read has worked"
    assert_linearizable(history, KeyValue())
