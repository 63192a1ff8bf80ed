"""A tracker of the cluster, with a valid certificate, lies about a name. Whoever fetched that name
before notices, and gets nothing else in its place."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from copy import replace
from pathlib import Path

import pytest
from authorities import Authorities
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from fake_tracker import FakeTracker
from peer_world import small_pieces
from rogue_tracker import RogueCluster
from signer import Signer

from peer import Peer, follow
from peer.assembly.fetching_peer import parts_of
from tracker_raft import FileRecord, NewFile, NotTrusted
from tracker_raft.identity.credentials import KEY, Credentials, Trust, read
from tracker_raft.identity.principal import AccessRole

NAME = "models/a"


class Scene:
    """Ann and Bob publish, Zoe fetches, and the tracker may lie."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory = directory
        authorities = Authorities(directory / "identities")
        publisher, reader = AccessRole.PUBLISHER, AccessRole.READER
        self.ann, self.bob = (authorities.credentials(publisher, name) for name in ("ann", "bob"))
        self.zoe = authorities.credentials(reader, "zoe")
        tracker = authorities.credentials(AccessRole.TRACKER, "n1")
        self.cluster = RogueCluster(tracker)
        tls = tracker.server(Trust.CLIENTS)
        self.tracker = FakeTracker(self.cluster, always=self.cluster.answer, tls=tls)
        self.sharing = [self.peer(who) for who in (self.ann, self.bob)]
        monkeypatch.setenv("P2P_STATE_DIR", str(directory / "state"))

    def peer(self, who: Credentials) -> Peer:
        return Peer([str(self.tracker.address)], identity=who.directory)

    def share(self, text: str, name: str = NAME, publisher: int = 0) -> FileRecord:
        path = self.directory / text
        path.write_text(text)
        return self.sharing[publisher].share(path, name, replace=True).record

    def fetch(self, asked: str = NAME, **options: str) -> str:
        """What Zoe gets, in a process of its own as far as memory goes."""
        place = self.directory / os.urandom(8).hex()
        try:
            with self.peer(self.zoe) as peer:
                peer.fetch(asked, place, **options)  # type: ignore[arg-type]
            return place.read_text()
        except NotTrusted:
            assert not place.exists()
            raise

    def close(self) -> None:
        for peer in self.sharing:
            peer.close()
        self.tracker.close()


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Scene]:
    with small_pieces():
        scene = Scene(tmp_path, monkeypatch)
        yield scene
        scene.close()


def other_content(scene: Scene, newest: FileRecord, other: FileRecord) -> FileRecord:
    return replace(newest, content=other.content, size=other.size)


def old_version(scene: Scene, newest: FileRecord, other: FileRecord) -> FileRecord:
    return scene.cluster.record(f"{NAME}@v1")


def signature_of_another_name(scene: Scene, newest: FileRecord, other: FileRecord) -> FileRecord:
    return replace(other, name=NAME)


def no_signature(scene: Scene, newest: FileRecord, other: FileRecord) -> FileRecord:
    return replace(other_content(scene, newest, other), signature=b"")


def signature_of_its_own(scene: Scene, newest: FileRecord, other: FileRecord) -> FileRecord:
    """The tracker can certify this key as Ann's: it has the key of the authority."""
    cluster = scene.ann.authority[:16]
    return signed_by(Signer(7, cluster), newest, other)


def signature_for_another_cluster(
    scene: Scene, newest: FileRecord, other: FileRecord
) -> FileRecord:
    """Ann's own, as if she used the same key elsewhere."""
    elsewhere = Signer(cluster=b"another cluster!")
    key = load_pem_private_key(read(scene.ann.directory / KEY), None)
    assert isinstance(key, Ed25519PrivateKey)
    elsewhere.private, elsewhere.key = key, key.public_key().public_bytes_raw()
    return signed_by(elsewhere, newest, other)


def signed_by(signer: Signer, newest: FileRecord, other: FileRecord) -> FileRecord:
    """The next version, with other content."""
    version, numbers = newest.version + 1, (other.size, other.manifest_bytes, other.piece_bytes)
    signature = signer.publication(NAME, version, other.content, 2**42, numbers)
    record = replace(other, name=NAME, version=version, signature=signature)
    return replace(record, signers=((signer.id, "ann"),))


LIES = {
    other_content: "not valid for this content",
    old_version: r"models/a is v1, but v2 was there before",
    signature_of_another_name: "not valid for this content",
    no_signature: "models/a v2 is not signed; so far: key",
    signature_of_its_own: r"signed by key \w+, which the trackers call ann; so far: key \w+",
    signature_for_another_cluster: r"signed by key \w+ for another cluster, which .*; so far: key",
}


@pytest.mark.parametrize("lie", LIES, ids=lambda lie: lie.__name__)
def test_a_lie_about_a_known_name_is_refused(
    scene: Scene, lie: Callable[[Scene, FileRecord, FileRecord], FileRecord]
) -> None:
    """Broken: whoever controls a tracker decides what everybody runs.

    What the lie names can be fetched, so without the check the fetch would succeed."""
    scene.share("first")
    newest, other = scene.share("second"), scene.share("other", "models/b")
    assert scene.fetch() == "second"
    scene.cluster.lies[NAME] = lie(scene, newest, other)
    with pytest.raises(NotTrusted, match=LIES[lie]):
        scene.fetch()
    scene.cluster.lies.clear()
    assert scene.fetch() == "second"


def test_a_version_that_appears_during_a_look_up_is_no_lie(scene: Scene) -> None:
    """Broken: of many processes that follow a name, those that look it up just before a release
    end, because another one has already seen the new version."""
    scene.share("first")
    with scene.peer(scene.zoe) as late:
        first = late.client.lookup(NAME)
        scene.share("second")
        assert scene.fetch() == "second"
        assert parts_of(late).fetcher.resolver.verified(first, NAME, ()).version == 2
        scene.cluster.lies[NAME] = first
        with pytest.raises(NotTrusted, match="is v1, but v2 was there before"):
            parts_of(late).fetcher.resolver.verified(first, NAME, ())


@pytest.mark.full
def test_a_change_of_publisher_is_accepted_by_one_option(scene: Scene) -> None:
    """Broken: a team cannot take turns, or whoever is accepted once is asked about for ever."""
    scene.share("anns")
    assert scene.fetch() == "anns"
    scene.share("bobs", publisher=1)
    with pytest.raises(NotTrusted, match="Nothing was fetched") as refusal:
        scene.fetch()
    bob = scene.bob.principal.key[:16]
    assert f"--signed-by {bob}, in Python signed_by='{bob}'" in str(refusal.value)
    with pytest.raises(NotTrusted, match=f"signed by key {bob}.*; expected: {'0' * 16}"):
        scene.fetch(signed_by="0" * 16)
    assert scene.fetch(signed_by=bob) == "bobs"
    scene.share("anns again")
    assert scene.fetch() == "anns again"
    scene.share("another of ann", "models/b")
    assert scene.fetch("models/b") == "another of ann"
    scene.share("another of bob", "models/b", publisher=1)
    assert scene.fetch("models/b") == "another of bob"


def test_the_check_of_a_staged_version_records_nothing(scene: Scene) -> None:
    of_ann, of_bob = scene.share("first"), scene.share("second", publisher=1)
    with scene.peer(scene.zoe) as zoe:
        with pytest.raises(NotTrusted):
            parts_of(zoe).fetcher.resolver.check_staged(replace(of_bob, content=of_ann.content))
        parts_of(zoe).fetcher.resolver.check_staged(of_bob)
        zoe.verify(of_ann, NAME)  # a record of Bob's key or version would make this fail


def test_a_machine_that_knows_its_team_accepts_each_release(scene: Scene) -> None:
    """Broken: the agents of all hosts refuse a version when another colleague moves the tag."""
    stable, team = f"{NAME}@stable", [who.principal.key[:16] for who in (scene.ann, scene.bob)]
    scene.share("first")
    ann, bob = (one.client for one in scene.sharing)
    ann.tag(NAME, "stable", 1)
    place = {"trackers": [str(scene.tracker.address)], "identity": scene.zoe.directory}
    with Peer(**place, signed_by=team[:1]) as alone, Peer(**place, signed_by=team) as agent:
        alone.verify(alone.client.lookup(stable), stable)
        scene.share("second")
        bob.tag(NAME, "stable", 2)
        moved = agent.client.lookup(stable)
        with pytest.raises(NotTrusted, match=f"signed by key {team[1]}.*; expected: {team[0]}"):
            alone.verify(moved, stable)
        agent.verify(moved, stable)
    assert scene.fetch(stable) == "second"  # so do the other programs of that user


def test_publishers_may_withdraw_and_begin_again(scene: Scene) -> None:
    """Broken: after a removal everybody is told that a tracker hides something."""
    client = scene.sharing[0].client
    scene.share("good")
    bad = scene.share("bad")
    assert scene.fetch() == "bad"
    client.remove(f"{NAME}@v2")
    assert scene.fetch() == "good"
    scene.cluster.lies[NAME] = bad
    with pytest.raises(NotTrusted, match="is v2, but v1 was there before"):
        scene.fetch()
    scene.cluster.lies.clear()
    client.remove(NAME)
    assert scene.share("new").version == 3
    assert scene.fetch() == "new"


def test_a_tag_is_moved_by_publishers_only(scene: Scene) -> None:
    """Broken: a tracker decides which version is the stable one."""
    client, stable = scene.sharing[0].client, f"{NAME}@stable"
    scene.share("first")
    scene.share("second")
    client.tag(NAME, "stable", 1)
    before = scene.cluster.record(stable)
    client.tag(NAME, "stable", 2)
    assert scene.fetch(stable) == "second"
    for lie in (before, replace(scene.cluster.record(f"{NAME}@v1"), pointer=b"")):
        scene.cluster.lies[stable] = lie
        with pytest.raises(NotTrusted, match=f"{stable} (is v1, but v2|v1 is not signed)"):
            scene.fetch(stable)
    scene.cluster.lies.clear()
    client.tag(NAME, "stable", 1)
    assert scene.fetch(stable) == "first"


def test_a_follower_ends_at_a_lie(scene: Scene) -> None:
    """Broken: a machine that follows a name runs what a tracker gives it."""
    scene.share("first")
    other = scene.share("other", "models/b")
    place = scene.directory / "followed"
    with scene.peer(scene.zoe) as peer:
        versions = follow(
            NAME, place, trackers=peer.client.configured, identity=scene.zoe.directory
        )
        next(versions)
        scene.cluster.lies[NAME] = replace(other, name=NAME)
        scene.share("second")  # the notification is true
        with pytest.raises(NotTrusted):
            next(versions)
    assert place.read_text() == "first"


def test_two_who_publish_at_the_same_time_both_do(scene: Scene) -> None:
    """Broken: the one who signed for a version that is taken gets an error."""
    scene.share("first")

    def publish(who: int) -> list[int]:
        client = scene.sharing[who].client
        numbers = {"size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 14}
        contents = [bytes([who, n]) * 16 for n in range(20)]
        made = [client.publish(NAME, content=one, replace=True, **numbers) for one in contents]  # type: ignore[arg-type]
        many = [NewFile(f"{NAME}/{n}", contents[0], 1, 1, 1 << 14, replace=True) for n in range(9)]
        return [one.file.version for one in (*made, *client.publish_many(many))]

    with ThreadPoolExecutor(2) as pool:
        versions = list(pool.map(publish, range(2)))
    assert sorted(versions[0][:20] + versions[1][:20]) == [*range(2, 42)]
    assert sorted(zip(*(one[20:] for one in versions), strict=True)) in ([(1, 2)] * 9, [(2, 1)] * 9)
    newest = scene.cluster.record(NAME)
    assert newest.version == 41
    scene.sharing[0].verify(newest, NAME)


def with_three_releases(scene: Scene) -> None:
    for text in ("first", "second", "third"):
        scene.sharing[0].client.tag(NAME, "stable", scene.share(text).version)
    assert scene.fetch() == "third"


@pytest.mark.parametrize("expected", [None, 3])
def test_an_undo_lets_the_bare_name_go_back_but_not_from_a_later_version(
    scene: Scene, expected: int | None
) -> None:
    with_three_releases(scene)
    scene.sharing[0].client.tag(NAME, "stable", 1, expected=expected)
    for version, text in ((3, "second"), (2, "first")):
        scene.cluster.give_up(NAME, version)
        assert scene.fetch() == text
    earlier = scene.cluster.record(NAME)
    scene.share("fourth")
    assert scene.fetch() == "fourth"
    scene.cluster.lies[NAME] = earlier
    with pytest.raises(NotTrusted, match="v4 was there before"):
        scene.fetch()


def test_the_bare_name_goes_no_further_back_than_the_undo(scene: Scene) -> None:
    with_three_releases(scene)
    scene.sharing[0].client.tag(NAME, "stable", 2)
    scene.sharing[0].client.untag(NAME, "stable")
    for version in (3, 2):
        scene.cluster.give_up(NAME, version)
    with pytest.raises(NotTrusted, match="v3 was there before"):
        scene.fetch()


def test_a_tracker_cannot_pass_off_a_new_tag_as_an_undo(scene: Scene) -> None:
    with_three_releases(scene)
    scene.cluster.lies[f"{NAME}@baseline"] = scene.cluster.record(f"{NAME}@stable")
    scene.sharing[0].client.tag(NAME, "baseline", 2)
    scene.sharing[0].client.untag(NAME, "stable")
    scene.cluster.give_up(NAME, 3)
    with pytest.raises(NotTrusted, match="v3 was there before"):
        scene.fetch()
