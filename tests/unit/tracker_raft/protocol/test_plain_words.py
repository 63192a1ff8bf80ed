"""Errors say what failed in words, not by the name on the wire."""

import pytest

from tracker_raft.cli.common import error_text
from tracker_raft.errors import Forbidden, NoTracker
from tracker_raft.identity import rights
from tracker_raft.protocol.operation_list import BY_NAME, too_early, unknown
from tracker_raft.protocol.plain_words import WORDS
from tracker_raft.versions import MEMBERS


def test_each_operation_of_clients_has_words():
    assert WORDS.keys() == {*BY_NAME, MEMBERS}
    assert [words for words in WORDS.values() if "_" in words or ": " in words] == []


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (
            too_early("add_token", 2),
            "the cluster is at version 2, and making the join token needs version 3; ",
        ),
        (unknown("add_token"), "making the join token is not known here (upgrade"),
        (unknown("fly"), "operation 'fly' is not known here"),
        (NoTracker("listing the names: no tracker answered"), "go: no tracker answered"),
    ],
)
def test_a_command_rewords_what_trackers_say(error, text):
    assert error_text(error, "go").startswith(text)


def test_a_refusal_keeps_its_text_on_the_wire():
    with pytest.raises(Forbidden, match=r"^add_token: needs") as caught:
        rights.check(None, "add_token")
    assert error_text(caught.value).startswith("making the join token: needs a certificate")


@pytest.mark.parametrize(
    ("on_the_wire", "shown"),
    [
        (
            "the join line is not valid, or not any more; nothing was done",
            "the join token is not valid, or not any more; nothing was done. Ask an operator for a "
            "new one from 'p2p-cluster invite'",
        ),
        (
            "'m' is published; nothing was bound. Remove it first, or bind another name",
            "'m' is published; no origin was recorded. Remove it first, or use another name",
        ),
        (
            "'m' is bound to s3://b/m, or with other settings; nothing was done. Unbind it first",
            "'m' already has the origin s3://b/m, and the URL or the settings differ; nothing was "
            "done. Remove the name first",
        ),
        (
            "'m' is bound to content 0a as version 2, not to 0b; nothing was changed",
            "'m' has content 0a as version 2, not 0b; nothing was changed",
        ),
        (
            "'m' is not bound to an origin, or is published by now",
            "'m' has no origin, or is published by now",
        ),
        (
            "untagged jobs have changed 'm' up to v3, and this job would make a newest version",
            "untagged incremental pushes have changed 'm' up to v3, and this one would make a "
            "newest version",
        ),
    ],
)
def test_a_command_shows_a_replicated_refusal_in_the_terms_of_the_manual(on_the_wire, shown):
    assert error_text(Forbidden(on_the_wire), "go") == shown
