"""A share or a removal with a condition acts only on the version that its caller has seen."""

import asyncio
from functools import partial

import pytest
from click.testing import CliRunner

import peer
from peer.cli import group
from tracker_raft import BadRequest, Cluster, Conflict, NotFound, TrackerClient
from tracker_raft.support.system import real_time
from tracker_raft.testing import placeholder

pytestmark = pytest.mark.full


@pytest.fixture(scope="module", params=[True, False], ids=["signed", "unsigned"])
def cluster(request, tmp_path_factory):
    with Cluster.up(1, data_dir=tmp_path_factory.mktemp("trackers"), secure=request.param) as one:
        yield one


@pytest.fixture
def name(request):
    return request.node.name.replace("[", "/").removesuffix("]")


@pytest.fixture
def me(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for text in "abc":
        (tmp_path / text).write_text(text)
    with peer.Peer(cluster) as one:
        yield one


def numbers(me, name):
    return [one.version for one in me.client.versions(name)]


@pytest.mark.parametrize(
    "how", [{}, {"watch": True}, {"live": True}], ids=["once", "watch", "live"]
)
def test_a_share_replaces_only_the_expected_version(me, name, how):
    assert me.share("a", name, expect=0).version == 1
    for path, expect in (("b", 0), ("b", 2), ("a", 0)):
        with pytest.raises(Conflict, match="is at v1, expected"):
            me.share(path, name, expect=expect, replace=True, **how)
    assert me.share("b", name, expect=1, **how).version == 2


@pytest.mark.parametrize("how", [{}, {"watch": True}], ids=["once", "watch"])
def test_with_a_tag_the_condition_is_about_the_tag(me, name, how, tmp_path):
    me.share("a", name, tag="stable", expect=0)
    me.share("b", name, replace=True)
    with pytest.raises(Conflict, match="@stable is at v1, expected v2"):
        me.share("c", name, tag="stable", expect=2, **how)
    assert numbers(me, name) == [1, 2]
    assert me.share("b", name, tag="stable", expect=1).record.tags == (("stable", 2),)
    assert me.share("c", name, tag="stable", expect=2, **how).version == 3
    assert me.fetch(f"{name}@stable", tmp_path / "copy").path.read_text() == "c"


def test_a_reader_accepts_the_version_that_follows_a_removal(me, name, tmp_path, monkeypatch):
    """The publisher's clock is an hour ahead at first, and then right."""
    with monkeypatch.context() as clock:
        clock.setattr(real_time, "time_ns", lambda now=real_time.time_ns: now() + 3_600 * 10**9)
        me.share("a", name)
    me.fetch(name, tmp_path / "first")
    me.client.remove(name)
    me.share("b", name)
    assert me.fetch(name, tmp_path / "second").version == 2


def test_a_clean_up_leaves_a_newer_version(me, name):
    publish = partial(me.client.publish, name)
    publish(**placeholder("a"), expected=0)
    publish(**placeholder("b"), expected=1)
    for call in (partial(publish, **placeholder("c")), partial(me.client.remove, name)):
        with pytest.raises(Conflict):
            call(expected=1)
    assert [one.version for one in me.client.remove(f"{name}@v2", expected=2)] == [2]
    assert [one.version for one in me.client.remove(name, expected=1)] == [1]
    with pytest.raises(NotFound):
        me.client.remove(name, expected=1)


def test_the_short_and_the_asynchronous_calls_have_the_conditions(cluster, me, name):
    async def refused():
        async with peer.AsyncPeer(cluster) as other:
            with pytest.raises(Conflict):
                await other.share("b", name, expect=2)
            with pytest.raises(Conflict):
                await other.client.remove(name, expected=2)

    me.share("a", name)
    asyncio.run(refused())
    with pytest.raises(Conflict), peer.share("b", name, expect=2, replace=True, trackers=cluster):
        pass
    with pytest.raises(BadRequest, match="share the bare name"):
        me.share("a", f"{name}@v1", expect=1)
    assert numbers(me, name) == [1]


def test_the_commands_fail_unless_their_condition_holds(cluster, me, name):
    def run(*arguments):
        identity = str(cluster.identity.directory) if cluster.identity else "none"
        settings = {"P2P_TRACKERS": ",".join(cluster.endpoints), "P2P_IDENTITY": identity}
        return CliRunner().invoke(group.main, arguments, env=settings)

    me.share("a", name)
    for command in (("share", "b", "--name", name), ("rm", name)):
        refused = run(*command, "--expect", "v2")
        assert (refused.exit_code, "is at v1, expected v2" in refused.output) == (1, True)
        assert "--replace" not in refused.output
    assert run("share", ".", "--each", "--expect", "0").exit_code == 2
    assert run("rm", name, "--expect", "1").exit_code == 0

    me.client.bind_origin(name, "https://example.org/file")
    assert run("rm", name, "--expect", "1").exit_code == 1
    assert "has no origin any more" in run("rm", name, "--expect", "0").output


def test_remove_returns_more_versions_than_fit_one_reply():
    with Cluster.up(1, secure=False) as cluster, TrackerClient(cluster) as client:
        for number in range(1, 261):
            client.publish("n", **placeholder(str(number)), replace=True, meta={"step": number})
            client.tag("n", f"t{number}", number)
        listed = client.versions("n")
        assert len(listed) == 260
        assert client.remove("n") == listed
