"""Errors say what failed in words, not by the name on the wire."""

import pytest

from tracker_raft.cli.common import error_text
from tracker_raft.errors import Forbidden, NoTracker
from tracker_raft.identity import rights
from tracker_raft.protocol import commands
from tracker_raft.protocol.plain_words import WORDS
from tracker_raft.versions import MEMBERS


def test_each_operation_of_clients_has_words():
    assert WORDS.keys() == {*commands.BY_NAME, MEMBERS}
    assert [words for words in WORDS.values() if "_" in words or ": " in words] == []


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (
            commands.too_early("add_token", 2),
            "the cluster is at version 2, and making the join line needs version 3; ",
        ),
        (commands.unknown("add_token"), "making the join line is not known here (upgrade"),
        (commands.unknown("fly"), "operation 'fly' is not known here"),
        (NoTracker("listing the names: no tracker answered"), "go: no tracker answered"),
    ],
)
def test_a_command_rewords_what_trackers_say(error, text):
    assert error_text(error, "go").startswith(text)


def test_a_refusal_keeps_its_text_on_the_wire():
    with pytest.raises(Forbidden, match=r"^add_token: needs") as caught:
        rights.check(None, "add_token")
    assert error_text(caught.value).startswith("making the join line: needs a certificate")
