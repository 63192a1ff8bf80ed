"""The metrics of a peer that stays, as a scraper sees them."""

from __future__ import annotations

from pathlib import Path

import http_client
import pytest
from fake_client import FakeClient
from peer_world import QUICK
from prometheus_client.parser import text_string_to_metric_families
from waiting import wait_until

from peer import Peer
from peer.transfer.monitoring import METRICS
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.support.http.metrics import documented

ROOT = Path(__file__).resolve().parents[4]


def samples(peer: Peer) -> dict[str, float]:
    """By name and labels."""
    status, text = http_client.get(str(peer.http), "/metrics")
    assert status == 200
    return {
        f"{one.name}{''.join(one.labels.values())}": one.value
        for family in text_string_to_metric_families(text)
        for one in family.samples
    }


def test_bytes_are_counted_on_both_sides(tmp_path: Path) -> None:
    """Broken: nobody sees that a peer fetches across zones, or that it fetches nothing."""
    trackers, size = FakeClient(), 3_000_000
    (tmp_path / "a").write_bytes(bytes(range(250)) * (size // 250))
    options = {"client": trackers, "limits": QUICK, "http": "127.0.0.1:0"}
    with Peer(**options, zone="east") as giver, Peer(**options, zone="east") as taker:
        giver.share(tmp_path / "a", name="a")
        taker.fetch("a", tmp_path / "copy", seed=True)
        taker.fetch("a", tmp_path / "copy")
        wait_until(lambda: giver.bytes_served >= size, "what was sent is counted")
        received, sent = samples(taker), samples(giver)
        assert [
            one.name for one in METRICS if not any(key.startswith(one.name) for key in sent)
        ] == []
        assert received["p2p_peer_received_bytes_totalsame"] >= size
        assert received["p2p_peer_received_bytes_totalother"] == 0
        assert received["p2p_peer_fetches_totalcomplete"] == 1
        assert received["p2p_peer_fetches_totalalready_there"] == 1
        assert received["p2p_peer_fetches_started_total"] == 2
        assert received["p2p_peer_contents"] == 1
        assert sent["p2p_peer_sent_bytes_totalsame"] >= size
        assert http_client.get(str(taker.http), "/readyz") == (200, "[+]lease ok\n")
        assert http_client.get(str(taker.http), "/stats")[0] == 404


@pytest.mark.parametrize(
    ("page", "of_mirrors"), [("metrics.md", False), ("fleet/monitoring.md", True)]
)
def test_the_table_is_that_of_the_page(page: str, of_mirrors: bool) -> None:
    """Broken: the page names a metric that there is not, or misses one.

    Only agents have mirrors, so those metrics are on the fleet's page.
    """
    metrics = [one for one in METRICS if one.name.startswith("p2p_peer_mirror_") is of_mirrors]
    assert metrics and documented(metrics) in (ROOT / "docs" / page).read_text(encoding="utf-8")


def test_an_address_that_cannot_be_used(tmp_path: Path) -> None:
    """Broken: a peer shows strangers what it does, or starts without the metrics asked for."""
    with pytest.raises(BadRequest, match="not a loopback address"):
        Peer(client=FakeClient(), http="0.0.0.0:0")
    with (
        Peer(client=FakeClient(), http="127.0.0.1:0") as peer,
        pytest.raises(LocalError, match="cannot listen on HTTP address"),
    ):
        Peer(client=FakeClient(), http=str(peer.http))
