"""The plain words by which error messages name each operation. Pure.

Trackers keep the names of the wire in their refusals, because replies are part of the replicated
state and older clients look for those names. The command line rewords them with :func:`reworded`.
"""

from __future__ import annotations

import re
from typing import Final

from tracker_raft.support.system.native import shell

WORDS: Final = {
    "add_node": "adding the tracker",
    "add_token": "making the join token",
    "agents": "listing the hosts",
    "answer_request": "answering the request for a role",
    "assignments": "asking for this host's assignments",
    "audit": "reading the audit trail",
    "authority": "asking for the cluster's authority",
    "keep_listing": "recording the origin's listing",
    "listing": "asking for the origin's last listing",
    "bind_stream": "announcing the layer's hash",
    "bind_hash": "announcing the file's hash",
    "bind_origin": "recording the name's origin",
    "check_push": "checking the push",
    "claim_part": "claiming a part of the origin",
    "close_namespace": "closing or opening the namespace",
    "close_session": "closing the request session",
    "commit_stage": "publishing the pushed version",
    "complete": "announcing the finished download",
    "copies": "counting the copies",
    "create_namespace": "creating the namespace",
    "describe_origin": "recording the origin's files",
    "dissolve_namespace": "dissolving the namespace",
    "drain": "changing the drain",
    "end_stage": "ending the push",
    "enroll": "joining the cluster",
    "free_copies": "freeing this instance's files",
    "leftovers": "asking which files may go",
    "open_instance": "opening the store",
    "plan_put": "choosing the instances for the copies",
    "put": "publishing the stored version",
    "store": "asking for the store's status",
    "give_namespace": "transferring the namespace",
    "grant": "changing the role",
    "ranks": "ranking this host's copies",
    "held_copies": "listing this host's copies",
    "invitations": "asking which peers want a connection",
    "invite": "asking a peer to connect",
    "join": "announcing this peer",
    "join_many": "announcing this peer",
    "keep": "setting the number of copies",
    "keys": "listing the certificates",
    "leave": "withdrawing this peer",
    "leave_namespace": "leaving the namespace",
    "list": "listing the names",
    "log": "reading the log",
    "lookup": "looking up the name",
    "members": "changing the trackers",
    "missing_copies": "listing the missing copies",
    "namespace": "reading the namespace",
    "namespaces": "listing the namespaces",
    "needed_copies": "listing the copies that the cluster needs",
    "report_mirror": "reporting the mirror's counts",
    "queue_write": "waiting for other writers of the name",
    "queue_job": "waiting for other incremental pushes of the name",
    "begin_job": "beginning the incremental push",
    "withdraw": "announcing the undo of the incremental push",
    "lineage": "asking what the base descends from",
    "proof": "asking what the rollout has proved",
    "next_versions": "asking for the next version numbers",
    "begin_backup": "announcing the backup",
    "reasons": "asking why versions stay",
    "inherited": "asking which files a version inherits",
    "note_backup": "recording the backup",
    "obtain_identity": "getting the tracker's certificate",
    "open_session": "opening a request session",
    "origin": "looking up the origin",
    "origins": "listing the origins",
    "peers": "listing the peers",
    "ping": "contacting the tracker",
    "place": "placing the name",
    "placements": "listing the placements",
    "preheat": "preheating the name",
    "publish": "publish",
    "publish_if": "publishing the version",
    "publish_many": "publishing several names",
    "publishers": "reading the list of publishers",
    "quota": "reading the quota",
    "register_agent": "registering the agent",
    "release_copies": "releasing this host's copies",
    "release_part": "releasing a part of the origin",
    "remove": "removing the name or version",
    "remove_if": "removing the name or version",
    "remove_node": "removing the tracker",
    "remove_token": "withdrawing the join token",
    "renew": "renewing this peer's lease",
    "renew_certificate": "renewing the certificate",
    "renew_stage": "extending the push",
    "report_agent": "sending the heartbeat",
    "report_copies": "reporting this host's copies",
    "report_failures": "reporting this host's failures",
    "report_part": "reporting a part of the origin",
    "report_running": "reporting what this host runs",
    "report_switch": "reporting this host's switch",
    "request_role": "asking for the role",
    "retention": "reading the retention policy",
    "retention_of": "reading the retention of the name",
    "set_own_retention": "changing the retention of the name",
    "dropped": "asking for dropped versions",
    "retry_rollout": "retrying the rollout",
    "revoke": "revoking the key",
    "role_requests": "listing the requests for roles",
    "rollout": "reading the rollout",
    "rotate_authorities": "replacing the authorities",
    "set_identity": "changing the cluster's identity",
    "set_quota": "changing the quota",
    "set_retention": "changing the retention policy",
    "sign_publishers": "signing the list of publishers",
    "skip_host": "skipping the host",
    "snapshot": "taking a snapshot",
    "snapshot_part": "reading the snapshot",
    "stage": "beginning the push",
    "stats": "reading the statistics",
    "status": "reading the status",
    "releases": "listing the releases",
    "switches": "listing the hosts' switches",
    "tag": "setting the tag",
    "tokens": "listing the join tokens",
    "transfer_leadership": "transferring the leadership",
    "turn": "reporting this host's switch",
    "unbind_origin": "removing the name's origin",
    "unplace": "removing the placement",
    "untag": "removing the tag",
    "versions": "listing the versions",
    "watch": "watching for changes",
}
"""The plain words for each operation, by its name on the wire. Each is the subject of a sentence,
such as "... did not happen"."""

_TOO_EARLY: Final = r"(the cluster is at version \d+, )'(\w+)' needs (?=\d)"
_UNKNOWN: Final = r"\boperation '(\w+)' is not known (here|to the leader)"
_NO_ROLE: Final = r"namespace '([^']+)' needs role (\w+),.*? namespace request(?=')"
_OVER_QUOTA: Final = r"(\d+) (names|bytes), and (\d+|True) (more .*? user quota)'"
_NO_TOKEN: Final = "the join token is not valid, or not any more; nothing was done"
_FORMER_TERMS: Final = {
    r"\bthe join line (?=is|was)": "the join token ",
    r" is bound to an origin and not published yet;": " has an origin and is not published yet;",
    r" is not bound to an origin, or ": " has no origin, or ",
    r" is bound to (\S+), or with other settings; nothing was done\. Unbind it first": (
        r" already has the origin \1, and the URL or the settings differ; nothing was done. "
        "Remove the name first"
    ),
    r" is bound to (\S+); nothing was done": r" has the origin \1; nothing was done",
    r"; nothing was bound\b": "; no origin was recorded",
    r", or bind another name$": ", or use another name",
    r" is bound to (content \S+ as version \d+, not) to ": r" has \1 ",
    r"\bno name is bound to content ": "no name has content ",
    r"\buntagged jobs have changed (.+), and this job would ": (
        r"untagged incremental pushes have changed \1, and this one would "
    ),
}
"""The manual's terms for those that a tracker's refusals must keep, by a pattern of the latter."""


def in_words(op: str) -> str:
    """The operation named ``op`` on the wire, as the subject of a sentence."""
    return WORDS.get(op, op)


def reworded(text: str, command: str | None = None) -> str:
    """Return an error's text with plain words in place of the names of operations, and with the
    manual's terms. ``command`` is what the user typed, and replaces the operation before the first
    colon."""
    subject, colon, rest = text.partition(": ")
    if colon and (subject in WORDS or subject in WORDS.values()):
        text = f"{command or in_words(subject)}: {rest}"
    text = re.sub(_TOO_EARLY, lambda one: f"{one[1]}and {in_words(one[2])} needs version ", text)
    for former, term in _FORMER_TERMS.items():
        text = re.sub(former, term, text)
    return _with_cure(re.sub(_UNKNOWN, _needs_upgrade, text))


def _with_cure(text: str) -> str:
    """Complete the advice of a tracker's refusal, so that it works as printed."""
    text = re.sub(_NO_ROLE, lambda one: f"{one[0]} {shell.quote(one[1])} --as {one[2]}", text)
    text = re.sub(_OVER_QUOTA, _raised_quota, text)
    if text.endswith(_NO_TOKEN):
        text += ". Ask an operator for a new one from 'p2p-cluster invite'"
    return text.replace("with 'p2p-cluster untag',", "with 'p2p-cluster untag NAME@TAG',")


def _raised_quota(found: re.Match[str]) -> str:
    used, unit, more = int(found[1]), found[2], 1 if found[3] == "True" else int(found[3])
    return f"{used} {unit}, and {more} {found[4]} USER --{unit} {used + more}' or more"


def _needs_upgrade(found: re.Match[str]) -> str:
    if found[1] not in WORDS:
        return found[0]
    return f"{WORDS[found[1]]} is not known {found[2]} (upgrade the trackers)"
