"""If a test here fails, an agent takes a partial from a version that must keep it."""

from types import SimpleNamespace

import pytest

from peer.content.ranges import Ranges
from peer.fleet.agent import starved
from peer.fleet.agent.fetches import ContentFetch
from peer.progress import Progress
from peer.transfer.download.errors import NoSource


@pytest.mark.parametrize(
    ("lacking", "damaged", "is_passed_on"),
    [("'a'", None, True), ("", None, False), ("'a'", b"a manifest", False)],
    ids=["starved", "interrupted", "a repair"],
)
def test_only_a_starved_fetch_gives_its_partial_away(
    tmp_path, monkeypatch, lacking, damaged, is_passed_on
):
    monkeypatch.setattr(starved, "manifest_to_repair", lambda *_: damaged)
    fetches = starved.StarvedFetches(SimpleNamespace(pieces=None))
    first, second = (ContentFetch(bytes([n]) * 32, "docs", print) for n in range(2))
    first.report(Progress(1, 2, 1, 0.0, lacking=lacking))

    def fail():
        with fetches.fetching("docs", first) as relay:
            relay.keep(tmp_path, SimpleNamespace(id=first.content), Ranges(), None)
            raise NoSource("no peer")

    with pytest.raises(NoSource):
        fail()
    with fetches.fetching("docs", second) as relay:
        assert (relay.part, relay.unknown) == (
            (tmp_path, None) if is_passed_on else (None, tmp_path)
        )
