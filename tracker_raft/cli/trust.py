"""The command ``trust``: whose signatures this machine accepts."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import click

from tracker_raft.cli.common import APP
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.decision import KEY_CHARS_MIN, admitting
from tracker_raft.client.trust.known_signers import KnownSigners
from tracker_raft.client.trust.publisher_lists import is_key
from tracker_raft.client.trust.verification import clusters_of
from tracker_raft.cluster import identities
from tracker_raft.errors import BadRequest, LocalError, NotFound
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.namespaces import check_namespace
from tracker_raft.support.checks import brief
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.user_dirs import NO_HOME, user_state

MEANS = {
    SignerTrust.PINNED: "the first signer of each name, and keys admitted here",
    SignerTrust.CLUSTER: "every publisher whom the cluster admits",
}


@click.command(
    short_help="Show or change whose signatures this machine accepts.",
    help="""\
    Show or change whose signatures this user accepts on this machine. The command asks no tracker.

    \b
      pinned    the first signer of each name, and keys admitted here
      cluster   every publisher whom the cluster admits; this trusts the trackers
      KEY...    admit these keys for the names in --namespace

    Join tokens carry the choice of the operator who made them. Users who have already joined keep
    their own choice. --signed-by and a namespace's list of publishers take precedence.

    In a fleet, running agents apply the change at their next attempt.

    \b
    Examples:
      p2p-cluster trust cluster
      p2p-cluster trust 3f9c0a71d2b8e654 --namespace models
    """,
)
@click.argument("whom", metavar="[pinned|cluster|KEY...]", nargs=-1)
@click.option("--namespace", metavar="NAMESPACE", help="The namespace in which KEY may sign.")
@trackers_option
def trust(whom: Sequence[str], namespace: str | None, trackers: str | None) -> None:
    try:
        choice = _choice(whom, namespace)
    except BadRequest as error:
        raise click.UsageError(f"{error.message}; nothing was changed") from None
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        own = client.identity
    if own is None:
        raise NotFound(
            f"you have no identity for this cluster, so no signature is checked; '{APP} join' "
            f"makes one"
        )
    if namespace is not None:
        _admit(own, whom, namespace)
        return
    if choice is not None:
        identities.change_trust(own, choice)
    echo(f"{own.signer_trust}: this machine accepts {MEANS[own.signer_trust]}")
    if choice is not None and own.principal.role in (AccessRole.OPERATOR, AccessRole.TRACKER):
        echo(
            f"your new join tokens carry this. Users and trackers that have joined "
            f"already keep their choice until '{APP} trust {choice}' runs there",
            err=True,
        )


def _choice(whom: Sequence[str], namespace: str | None) -> SignerTrust | None:
    """Check the arguments of ``trust``, and return the setting that they choose. None means that
    they are keys, or absent. Raises :class:`BadRequest`."""
    if namespace is None and len(whom) == 1 and whom[0] in set(SignerTrust):
        return SignerTrust(whom[0])
    for word in whom:
        if not is_key(word):
            raise BadRequest(
                f"{brief(word)}: expected pinned or cluster alone, or key ids of {KEY_CHARS_MIN} "
                f"to 64 digits with --namespace"
            )
    if bool(whom) != (namespace is not None):
        raise BadRequest("KEY and --namespace need each other")
    if namespace is not None:
        check_namespace(namespace)
    return None


def _admit(own: Credentials, keys: Sequence[str], namespace: str) -> None:
    if (state := user_state()) is None:
        raise LocalError(f"{NO_HOME}; nothing was changed")
    known = KnownSigners(partial(clusters_of, own), state)
    known.update(namespace, partial(admitting, keys, namespace))
    if not known.is_stored:
        raise LocalError(f"cannot write to {state}; nothing was changed")
    echo(f"this machine accepts {', '.join(keys)} for the names in {namespace!r}")
