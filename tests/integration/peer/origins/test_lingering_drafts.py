"""A draft is served while its content is, until its name has been published for a while."""

import pytest
from origins.origin_world import NAME, quick_world
from waiting import wait_until

from peer.assembly.fetching_peer import parts_of
from peer.files.source.scan import scan
from peer.origins import lingering


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(lingering, "OFFER_S", 0.01)
    with quick_world(tmp_path, b"weights", monkeypatch) as world:
        world.client.bind_origin(NAME, world.server.url)
        yield world


def test_a_draft_leaves_and_returns_with_its_content(world):
    peer = world.peer()
    fetched, service = world.fetch(peer), parts_of(peer).fetcher.sources.service
    (draft,) = service.contents.keys() - {fetched.content}
    peer.withdraw(fetched.content)
    wait_until(lambda: draft not in service.contents, "the draft is withdrawn")
    service.serve(scan(fetched.path))
    wait_until(lambda: draft in service.contents, "the draft is served again")


def test_the_draft_of_a_published_name_ends(world, monkeypatch):
    monkeypatch.setattr(lingering, "LINGER_S", 0.01)
    peer = world.peer()
    content, served = world.fetch(peer).content, parts_of(peer).fetcher.sources.service.contents
    wait_until(lambda: served.keys() == {content}, "only the content is served")
