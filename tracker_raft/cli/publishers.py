"""The commands ``namespace sign`` and ``key``, and how new roles reach the list of publishers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click

from tracker_raft.cli.common import APP
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.publisher_lists import is_key
from tracker_raft.errors import NotFound
from tracker_raft.protocol.namespaces import NamespaceRole
from tracker_raft.protocol.operation import ID_CHARS
from tracker_raft.protocol.publishers import PublisherList
from tracker_raft.support.output.printing import echo

signed_by_option = click.option(
    "--signed-by",
    multiple=True,
    metavar="KEY",
    help="The key of an owner who signed the current list. You need it until you have signed a "
    "list yourself.",
)


@click.command(
    short_help="Sign the list of publishers that machines accept.",
    help="""\
    Add each KEY to the list of publishers of NAMESPACE, and sign it as an owner. Machines that know
    an owner's key then accept the keys in the list, and no other new keys. This command changes no
    roles, whereas 'grant' and 'revoke' change both the roles and the list. Use it for the first
    list of an existing team, and for keys without a role.

    KEY is 16 or more digits of a key id. Ask the key's owner to run 'namespace key'. Do not take
    the id from the trackers, which could show you a key of their own.

    \b
    Examples:
      p2p-cluster namespace sign models 3f9c0a71d2b8e654 b07e51c9a4d2f836
      p2p-cluster namespace sign models --void 3f9c0a71d2b8e654
    """,
)
@click.argument("name", metavar="NAMESPACE")
@click.argument("keys", metavar="[KEY]...", nargs=-1)
@click.option(
    "--remove",
    multiple=True,
    metavar="KEY",
    help="Remove a key. Its earlier signatures stay valid.",
)
@click.option(
    "--void", multiple=True, metavar="KEY", help="Remove a key, and invalidate its signatures."
)
@signed_by_option
@click.option(
    "--anew",
    is_flag=True,
    help="Sign although the current list does not name you as an owner, for example when the "
    "owners' keys are lost. The listed keys stay only with --signed-by. Each machine that follows "
    "the list needs --signed-by with your key once.",
)
@trackers_option
def sign(name: str, keys: Sequence[str], trackers: str | None, **options: Any) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        sign_and_show(client, name, publishers=keys, **options)


@click.command("key", short_help="Print the id of your key.")
@trackers_option
def key_command(trackers: str | None) -> None:
    """Print the id of your key on this machine, for an owner to grant. No tracker is asked."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        if client.identity is None:
            raise NotFound(f"you have no key for this cluster; '{APP} join' makes one")
        echo(own_key(client)[:ID_CHARS])


def sign_and_show(client: TrackerClient, name: str, **change: Any) -> None:
    signed = client.sign_publishers(name, **change)
    keys = (
        f"{key[:ID_CHARS]} ({role})"
        for key, role in states_of(signed).items()
        if key in signed.keys
    )
    echo(f"signed the list of {name!r}, v{signed.version}; machines accept {', '.join(keys)}")
    for key, reason in client.unlisted_keys(name).items():
        _warn(f"machines will refuse key {key[:ID_CHARS]}, which {reason}")


def newest_list(client: TrackerClient, name: str) -> PublisherList | None:
    """Return the newest list of publishers of a namespace, unverified, as the trackers have it.
    Never take a key from it that is to be signed."""
    return next(reversed(client.publisher_lists(name)), None)


def states_of(listed: PublisherList | None) -> dict[str, str]:
    """Return the state of each key in a list of publishers: owner, publisher, removed or void."""
    if listed is None:
        return {}
    return {
        **dict.fromkeys(sorted(listed.owners), "owner"),
        **dict.fromkeys(sorted(listed.publishers), "publisher"),
        **{key: "removed" if time_ms else "void" for key, time_ms in listed.former.items()},
    }


def own_key(client: TrackerClient) -> str:
    return "" if client.identity is None else client.identity.principal.key


def after_grant(
    client: TrackerClient, name: str, user: str, key: str, role: str, signed_by: Sequence[str]
) -> None:
    """Update the signed list of publishers after ``user`` got a new role. ``key`` is the user's id
    as the trackers report it.

    Only a key that the user has typed is added.
    """
    if role == NamespaceRole.READER:
        after_revoke(client, name, key, signed_by)
        return
    listed, own = newest_list(client, name), own_key(client)
    if states_of(listed).get(key) == role:
        return
    if not is_key(user):
        as_owner = " --as owner" if role == NamespaceRole.OWNER else ""
        _warn(
            f"machines do not learn of this role, because a tracker could give its own key for a "
            f"name. Ask {user} what '{APP} namespace key' prints, then: {APP} namespace grant "
            f"{name} KEY{as_owner}"
        )
        return
    if listed is None and not _may_begin(client, name, {own, key}):
        return
    change = {"owners" if role == NamespaceRole.OWNER else "publishers": [user]}
    sign_and_show(client, name, signed_by=signed_by, **change)


def _may_begin(client: TrackerClient, name: str, keys: set[str]) -> bool:
    """Return whether this user may sign a first list of publishers with ``keys``, and would lock
    nobody out. If not, print what to do."""
    owners = (one.key for one in client.namespace_members(name) if one.role == NamespaceRole.OWNER)
    if own_key(client) not in owners:
        _warn(
            f"machines do not learn of this key until an owner runs "
            f"'{APP} namespace sign {name} KEY'"
        )
        return False
    others = {key: why for key, why in client.unlisted_keys(name).items() if key not in keys}
    if others:
        shown = "; ".join(f"{key[:ID_CHARS]} {why}" for key, why in others.items())
        _warn(
            f"machines do not learn of this key yet, because a list would leave others out: "
            f"{shown}. Confirm all keys with their owners, then: {APP} namespace sign {name} KEY..."
        )
    return not others


def after_revoke(
    client: TrackerClient, name: str, key: str, signed_by: Sequence[str], *, void: bool = False
) -> None:
    """Take ``key`` off the namespace's signed list of publishers, if there is such a list."""
    listed = newest_list(client, name)
    if listed is None:
        if void:
            sign = f"'{APP} namespace sign {name} --void {key}'"
            _warn(f"{name!r} has no list to tell the machines; {sign} makes one")
    elif void or key in listed.keys:
        sign_and_show(client, name, signed_by=signed_by, **{"void" if void else "remove": [key]})


def warn_if_listed(client: TrackerClient, name: str, listed: PublisherList | None) -> None:
    """Warn a user who has given up a role that hosts still accept the user's key. That user cannot
    sign a new list of publishers."""
    if listed is not None and (key := own_key(client)) in listed.keys:
        command = f"{APP} namespace sign {name} --remove {key[:ID_CHARS]}"
        _warn(f"machines accept your key until an owner runs '{command}'")


def _warn(text: str) -> None:
    echo(f"warning: {text}", err=True)
