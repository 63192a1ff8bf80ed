"""The commands that a client of an embedded tracker suggests work as they are printed."""

import pickle
import shlex
from contextlib import closing, contextmanager

import click
import ports
import pytest
from advice import advised, follow
from waiting import LIMIT_S

import peer
from peer.cli.group import main
from tracker_raft import BadRequest, NotFound, NotTrusted, P2PError, TrackerClient, TrackerNode
from tracker_raft.client.trust.decision import UntrustedSigner
from tracker_raft.support.output.hints import WITHOUT_TRACKERS, complete
from tracker_raft.testing import placeholder

pytestmark = pytest.mark.full


@contextmanager
def embedded(tmp_path, node, **settings):
    listen, raft = (f"127.0.0.1:{ports.free_port()}" for _ in range(2))
    settings |= {"listen": listen, "raft_listen": raft, "http": "off", "election_timeout_s": 2}
    with TrackerNode(node, data_dir=tmp_path / node, **settings) as tracker:
        tracker.wait_ready(LIMIT_S)
        yield tracker


@pytest.mark.parametrize("reader", ["fetch", "follow", "another identity"])
def test_the_advice_for_an_untrusted_signer_works(tmp_path, reader):
    """Broken: the command answers that no trackers are known, and the name stays unreadable."""
    for text in ("one", "two"):
        (tmp_path / text).write_text(text)
    with (
        embedded(tmp_path / "my data", "n1", secure=True, trust="pinned") as first,
        embedded(tmp_path / "my data", "n2", join=first.invite("tracker")) as second,
        peer.Peer(second, identity=first.identity.directory)
        if reader == "another identity"
        else peer.Peer(first) as ann,
        peer.Peer(second) as bob,
    ):

        def read(to):
            if reader != "follow":
                return ann.fetch("team/notes", tmp_path / to, deadline_s=LIMIT_S)
            with closing(ann.follow("team/notes", tmp_path / to)) as versions:
                return next(versions)

        ann.share(tmp_path / "one", "team/notes")
        read("before")
        bob.share(tmp_path / "two", "team/notes", replace=True)
        with pytest.raises(UntrustedSigner) as refusal:
            read("after")
        follow(str(refusal.value), "trust")
        read("after")
    assert (tmp_path / "after").read_text() == "two"


@pytest.mark.parametrize("secure", [False, True])
def test_the_advice_of_each_client_reaches_the_cluster(tmp_path, secure):
    with (
        embedded(tmp_path, "n1", secure=secure) as node,
        TrackerClient(node, deadline_s=LIMIT_S) as client,
        pickle.loads(pickle.dumps(client)) as copy,  # noqa: S301
        peer.Peer(node) as own,
        peer.Peer(client=client) as borrowing,
    ):
        client.publish("team/notes", **placeholder("one"))
        client.place("team/notes")
        for one in (client, copy, own.client, node.client):
            with pytest.raises(P2PError, match="no good version") as refusal:
                one.undo_rollout("team/notes")
            assert "v1" in follow(str(refusal.value), "ls")
        for one in (own, borrowing):
            with pytest.raises(NotFound) as refusal:
                one.fetch("abcdef0123456789", tmp_path / "copy")
            assert "team/notes" in follow(str(refusal.value), "ls")


def test_only_commands_that_take_them_get_the_options():
    context = click.Context(main)
    for name in main.commands:
        command = main.get_command(context, name)
        takes_them = all(
            {"--trackers", "--data-dir", "--identity"}
            <= {option for parameter in one.params for option in parameter.opts}
            for one in getattr(command, "commands", {name: command}).values()
        )
        assert takes_them == (name not in WITHOUT_TRACKERS), name


def test_commands_for_others_stay_as_they_are():
    options = ["--data-dir", "/my data"]
    refusal = "this host's user runs `p2p-cluster trust 0123 --namespace a`"
    for text in (refusal, "an operator runs 'p2p-cluster ls'", "use 'p2p-cluster join TOKEN'"):
        complete(error := BadRequest(text), options)
        assert str(error) == text
    error = NotTrusted(refusal)
    for _ in range(2):
        complete(error, options)
        assert shlex.join(advised(str(error), "trust")).endswith("a --data-dir '/my data'")
        assert error.message == str(error)
