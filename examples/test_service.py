"""Break the instances of a service that embeds its trackers: pytest test_service.py."""

import random
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import urllib3

from tracker_raft.testing import Chaos, History, KeyValue, ServiceCluster, assert_linearizable

FAULTS = ["kill-leader", "isolate-leader", "delay", "cut-and-lose-disk"]
HTTP = urllib3.PoolManager(maxsize=9, retries=False, timeout=10)


def ask(address: str, name: str = "", text: str | None = None) -> tuple[int, str]:
    try:
        got = HTTP.request("PUT" if text else "GET", f"http://{address}/{name}", body=text)
    except urllib3.exceptions.HTTPError:  # the instance may have acted on it
        return 500, ""
    return got.status, got.data.decode()


def has_healed(service: ServiceCluster) -> bool:
    return all(ask(service.address(node))[0] == 200 for node in service.nodes)


@pytest.mark.tracker_service([sys.executable, "service.py"], ports=["web"], healed=has_healed)
def test_no_upload_is_lost_or_stale(tracker_service: ServiceCluster, chaos_seed: int) -> None:
    history, names = History(), ["first"]

    def use(name: str, text: str | None = None) -> bool:
        node = random.choice(tracker_service.nodes)
        operation = history.operation(node, ("write", name, text) if text else ("read", name))
        status, body = ask(tracker_service.address(node), name, text)
        if status in (200, 404):
            operation.returned(body if status == 200 and not text else None)
        elif status == 503:
            operation.did_not_happen()
        return status in (200, 404)  # after any other answer, the outcome stays unknown

    def user(me: int) -> None:
        for number in chaos.until(len(FAULTS)):
            if me % 3:
                names.append(name := f"{me}-{number // 2}")
                use(name, f"text {number} of {me}")
            else:
                use(random.choice(names[-4:]))

    with (
        Chaos(tracker_service, seed=chaos_seed, nemeses=FAULTS) as chaos,
        ThreadPoolExecutor(9) as pool,
    ):
        list(pool.map(user, range(9)))
    assert all(use(name) or use(name) for name in set(names)), "an upload is lost"
    assert any(one.output for one in history if one.returned), "no download has worked"
    assert_linearizable(history, KeyValue())
