"""The live page in a real browser, while trackers are killed."""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import http_client
import pytest
from https_tracker import NAME, own_certificate, secure_tracker, spki_of
from waiting import wait_until

from peer import share
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.agents import AgentReport, FetchState
from tracker_raft.fleet.protocol.turns import TurnStep
from tracker_raft.origins.protocol.mirror_use import ReportMirror

webdriver = pytest.importorskip("selenium.webdriver")
CHROMIUM, DRIVER = (shutil.which(name) for name in ("chromium", "chromedriver"))
pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not (CHROMIUM and DRIVER), reason="chromium or chromedriver is missing"),
]
ARGUMENTS = (
    *("headless=new", "disable-gpu", "no-first-run", "disable-background-networking"),
    *("disable-component-update", "disable-sync", "window-size=390,900"),
)


class Page:
    """What one sees of it."""

    def __init__(self, browser: webdriver.Chrome, address: str) -> None:
        """``address``: of a tracker, or a whole URL."""
        self._browser = browser
        browser.get(address if "://" in address else f"http://{address}/")

    def text(self, selector: str) -> str:
        """The text of all matching elements."""
        script = "return [...document.querySelectorAll(arguments[0])].map(e => e.innerText).join()"
        return str(self._browser.execute_script(script, selector))

    def wait_for(self, what: str, selector: str, shows: Callable[[str], object]) -> None:
        try:
            wait_until(lambda: shows(self.text(selector)), what)
        except AssertionError as error:
            error.add_note(f"the page shows:\n{self.text('body')}")
            raise

    def run(self, script: str) -> object:
        """The result of ``script``, a function body that may use the modules of the page."""
        whole = f"const done = arguments[0]; (async () => {{ {script} }})().then(done, done)"
        return self._browser.execute_async_script(whole)


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[webdriver.Chrome]:
    with chromium(tmp_path) as made:
        yield made


@contextmanager
def chromium(tmp_path: Path, *more: str) -> Iterator[webdriver.Chrome]:
    options = webdriver.ChromeOptions()
    options.binary_location = CHROMIUM
    for argument in (*ARGUMENTS, *more):
        options.add_argument(f"--{argument}")
    options.add_argument(f"--user-data-dir={tmp_path / 'profile'}")
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")  # chromium refuses to start as root otherwise
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    with webdriver.Chrome(options, webdriver.ChromeService(DRIVER)) as browser:
        yield browser


def test_the_page_shows_failures_and_outlives_its_tracker(
    browser: webdriver.Chrome, tmp_path: Path
) -> None:
    """Broken: the page is blank, or green while a tracker is down, or ends with the tracker that it
    came from, when one needs it most."""
    (tmp_path / "f").write_bytes(random.Random(1).randbytes(100_000))
    with (
        Cluster.up(3, data_dir=tmp_path / "cluster") as cluster,
        share(tmp_path / "f", "models/a", trackers=cluster.endpoints),
    ):
        leader = cluster.leader()
        page = Page(browser, next(r.get("http") for r in cluster.reports() if r.node != leader))
        page.wait_for("the verdict", "h1", "All 3 trackers are healthy".__eq__)
        page.wait_for("the leader", ".card.leader h3", lambda text: leader in text)
        page.wait_for("the file", ".swarms", lambda text: "models/a" in text and "1 has it" in text)

        cluster.kill(leader)
        page.wait_for("the loss", "h1", f"Tracker {leader} does not answer".__eq__)
        page.wait_for("another leader", ".card.leader h3", lambda text: text and leader not in text)
        page.wait_for("the event", ".events", lambda text: "became leader in term" in text)
        cluster.restart(leader)
        page.wait_for("recovery", "h1", "All 3 trackers are healthy".__eq__)
        restarted = next(r.get("http") for r in cluster.reports() if r.node == leader)
        wait_until(  # it lets only the pages of trackers ask that have reported to it
            lambda: all(one["http"] for one in http_client.stats(restarted)["members"]),
            "reports to the restarted tracker",
        )

        where = page.text(".where")  # once: the page leaves a tracker that is slow
        (source,) = (node for node in cluster.nodes if f"seen by {node}" in where)
        cluster.kill(source)
        page.wait_for(
            "another source", ".where", lambda text: "seen by" in text and source not in text
        )
        page.wait_for("its view", "h1", f"Tracker {source} does not answer".__eq__)
    serious = [line for line in browser.get_log("browser") if "ERR_" not in line["message"]]
    assert serious == [], "the script failed, or its policy forbade something"


def test_the_page_shows_what_the_mirrors_save(browser: webdriver.Chrome, tmp_path: Path) -> None:
    with (
        Cluster.up(1, data_dir=tmp_path / "cluster") as cluster,
        TrackerClient(cluster.endpoints) as client,
    ):
        sources = ("peers", 7_000_000), ("registry.example", 1_000_000)
        client.call(ReportMirror("a", sources, (("quota", 2),)))
        page = Page(browser, cluster.reports()[0].get("http"))
        page.wait_for("the refusals", "[data-is=mirrors]", lambda text: "quota" in text)
        assert "MB from registry.example" in page.text("[data-is=mirrors-part]:not([hidden])")


BY_NAME = f"host-resolver-rules=MAP {NAME} 127.0.0.1"


def link_of(data_dir: Path) -> str:
    command = [sys.executable, "-m", "tracker_raft", "page", "--json", "--data-dir", data_dir]
    found = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    return found["url"].replace("127.0.0.1", NAME)


def test_a_link_shows_the_page_over_https(tmp_path: Path) -> None:
    """Broken: a browser on another host fails in the handshake, or cannot get past its warning."""
    with secure_tracker(tmp_path) as tracker, chromium(tmp_path, BY_NAME) as browser:
        link = link_of(tracker.data_dir)
        page = Page(browser, link)
        page.wait_for(
            "the warning", "#error-code", lambda text: "AUTHORITY_INVALID" in text.upper()
        )
        browser.find_element("id", "details-button").click()
        browser.find_element("id", "proceed-link").click()
        page.wait_for("the leader", ".card.leader h3", lambda text: "n1" in text)
        page = Page(browser, link.partition("link/")[0])
        page.wait_for("the refusal", "body", lambda text: "p2p-cluster page" in text)


def test_a_browser_that_trusts_the_operators_certificate_does_not_warn(tmp_path: Path) -> None:
    """Broken: --http-cert is ignored."""
    certificate, key = own_certificate(tmp_path)
    trusted = f"ignore-certificate-errors-spki-list={spki_of(certificate)}"
    with (
        secure_tracker(tmp_path, "--http-cert", certificate, "--http-key", key) as tracker,
        chromium(tmp_path, BY_NAME, trusted) as browser,
    ):
        page = Page(browser, link_of(tracker.data_dir))
        page.wait_for("the leader", ".card.leader h3", lambda text: "n1" in text)


REPEATED = """
  const { fill, repeat } = await import("/dom.js");
  const list = document.createElement("ul");
  const texts = ["linked with n2", "no link with n2", "linked with n2", "a\\u200bb\\u202e<b>c"];
  for (let turn = 0; turn < 3; turn += 1)
    repeat(list, "line", texts, (one) => one, (line, text) => fill(line, { text }));
  return [...list.children].map((one) => one.textContent);
"""


def test_texts_of_others_on_the_page(browser: webdriver.Chrome, tmp_path: Path) -> None:
    """Broken: an event that happens twice fills the page, a copy a second; or a peer chooses a name
    that looks like another one."""
    with Cluster.up(1, data_dir=tmp_path / "cluster") as cluster:
        page = Page(browser, cluster.reports()[0].get("http"))
        shown = page.run(REPEATED)
    twice = "linked with n2"
    assert shown == [twice, "no link with n2", twice, r"a\u{200b}b\u{202e}<b>c"]


def test_a_rollout_on_the_page(browser: webdriver.Chrome, tmp_path: Path) -> None:
    """Broken: a release hangs, and the page does not say on which host and why; or what a host says
    becomes markup."""
    content = bytes(32)
    why = "no room <b>here</b>"
    failed = AgentReport(content, FetchState.FAILED, message=why)
    with (
        Cluster.up(1, data_dir=tmp_path / "cluster") as cluster,
        TrackerClient(cluster.endpoints) as client,
    ):
        page = Page(browser, cluster.reports()[0].get("http"))
        page.wait_for("a page without hosts", "h1", "The tracker is healthy".__eq__)
        assert page.text(".hosts:not([hidden])") == ""
        client.publish("m", content=content, size=9, manifest_bytes=1, piece_bytes=1 << 19)
        client.place("m", on="gpu=h200")
        for host in ("has", "lacks"):
            reports = [failed] if host == "lacks" else []
            AgentClient(client).report_agent(
                host, host=host, labels={"gpu": "h200"}, reports=reports
            )
        SwarmClient(client).join("has", "127.0.0.1:7000", content, complete=True)
        page.wait_for("the rollout", ".placements .who", "1 of 2 hosts ready, 1 failed".__eq__)
        page.run("for (const one of document.querySelectorAll('.hosts details')) one.open = true")
        first, second = page.text(".placements .peers").split("\n")
        assert (first, second) == (f"✕ lacks cannot fetch it: {why}", "● has is ready (runs v1)")
        assert page.text(".agents tbody tr").startswith("lacks\tgpu=h200")
        AgentClient(client).report_agent("lacks", host="lacks", labels={"gpu": "h200"})
        SwarmClient(client).join("lacks", "127.0.0.1:7001", content, complete=True)
        page.wait_for("its end", ".placements .who", "2 of 2 hosts ready".__eq__)
        assert page.text("h1") == "All 2 hosts are up to date"


def test_a_halted_rollout_is_the_headline(browser: webdriver.Chrome, tmp_path: Path) -> None:
    """Broken: the page or a metric misses a halt, or a command's last line becomes markup."""
    content, why = bytes(32), "exit status 1: <img src=x> mismatch"
    with (
        Cluster.up(1, data_dir=tmp_path / "cluster") as cluster,
        TrackerClient(cluster.endpoints) as client,
    ):
        address = cluster.reports()[0].get("http")
        page = Page(browser, address)
        client.publish("m", content=content, size=9, manifest_bytes=1, piece_bytes=1 << 19)
        client.place("m", at_once=1)
        for host in ("a", "b"):
            AgentClient(client).report_agent(host, host=host, run=1, lease_s=600)
            AgentClient(client).report_turn(host, 1, "m", 1, content, TurnStep.ASK)
        page.wait_for("the switch", "#summary", lambda text: "a has been switching for" in text)
        AgentClient(client).report_turn("a", 1, "m", 1, content, TurnStep.FAILED, why, down=True)
        page.wait_for("the halt", "h1", "Rollout of m v1 is halted".__eq__)
        assert page.text(".warnings .problem") == f"a failed to switch to m v1: {why}"
        assert page.text(".placements .peers .failed") == f"✕ a failed to switch: {why} (down)"
        page.wait_for("the event", ".events .halted", lambda text: text.endswith(f"m v1: {why}"))
        release = page.text(".releases .halted")
        assert release.startswith("v1 halted, released 20") and release.endswith(f"on a: {why}")
        assert page.run("return document.images.length") == 0
        halted = 'p2p_tracker_rollouts{state="halted"} 1'
        wait_until(lambda: halted in http_client.get(address, "/metrics")[1], "the metric")
