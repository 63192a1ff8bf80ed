"""The command ``namespace``: who may write and see which names."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any, TypeVar

import click

from tracker_raft.cli import publishers
from tracker_raft.cli.common import APP, emit_json, json_option
from tracker_raft.cli.host_keys import ID_CHARS
from tracker_raft.cli.publishers import signed_by_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client import RequestedRole, TrackerClient
from tracker_raft.client.trust.listing import is_key
from tracker_raft.errors import BadRequest
from tracker_raft.output.printing import echo, print_table
from tracker_raft.output.units import duration
from tracker_raft.protocol.commands import NamespaceRole

_Function = TypeVar("_Function", bound=Callable[..., Any])

namespace_argument = click.argument("name", metavar="NAMESPACE")
user_argument = click.argument("user")


def role_option(help: str) -> Callable[[_Function], _Function]:
    roles = click.Choice([role.value for role in NamespaceRole])
    default = NamespaceRole.PUBLISHER.value
    return click.option("--as", "role", type=roles, default=default, show_default=True, help=help)


@click.group(
    short_help="Give names to a team: who may publish and see them.",
    help="""\
    Control who may publish, tag, remove and see which names. The namespace of a name is its first
    part: 'models' for 'models/a'. One that nobody created is open to all publishers.

    USER is a name in the cluster, or 8 or more digits of a key id. It needs a cluster with an
    identity.

    Roles decide what the trackers accept. Hosts go by a list of publishers that an owner signs:
    'grant', 'accept' and 'give' sign it if USER is 16 or more digits of a key id, and so does
    'revoke'.

    \b
    Examples:
      p2p-cluster namespace create models
      p2p-cluster namespace grant models 3f9c0a71d2b8e654
      p2p-cluster namespace grant models zoe --as reader
      p2p-cluster namespace show models
      p2p-cluster namespace request models --message 'for the new release'
    """,
)
def namespace() -> None: ...


namespace.add_command(publishers.sign)
namespace.add_command(publishers.key_command)


@namespace.command(short_help="Create a namespace, and own it.")
@namespace_argument
@click.option("--owner", default="", metavar="USER", help="Another owner. For operators.")
@trackers_option
def create(name: str, owner: str, trackers: str | None) -> None:
    """Create NAMESPACE and become its owner. Only an operator can create one that has names."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        key = client.create_namespace(name, owner=owner)
    echo(f"{owner or 'you'} ({key[:ID_CHARS]}) can decide who writes names in {name!r}")


@namespace.command(short_help="Give a user a role.")
@namespace_argument
@user_argument
@role_option("What the user may do there.")
@signed_by_option
@trackers_option
def grant(
    name: str,
    user: str,
    role: str,
    signed_by: Sequence[str],
    trackers: str | None,
) -> None:
    """Give USER a role in NAMESPACE, in place of an earlier one. If USER is 16 or more digits of a
    key id, also sign the list of publishers, so that all hosts accept that key."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        key = client.grant(name, user, role)
        echo(f"{user} ({key[:ID_CHARS]}) is {role} of {name!r}")
        publishers.after_grant(client, name, user, key, role, signed_by)


@namespace.command(short_help="Make another user the owner.")
@namespace_argument
@user_argument
@signed_by_option
@trackers_option
def give(name: str, user: str, signed_by: Sequence[str], trackers: str | None) -> None:
    """Make USER the owner of NAMESPACE in your place. You become a publisher there."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        listed, own = publishers.newest_list(client, name), publishers.own_key(client)
        if listed is not None and own in listed.owners:  # only an owner can sign, so do that first
            if not is_key(user):
                raise BadRequest(
                    f"{name!r} has a signed list of publishers, so give 16 or more digits of the "
                    f"key id of {user!r}; nothing was done"
                )
            client.grant(name, user, NamespaceRole.OWNER)
            change = {"owners": [user], "publishers": [] if own.startswith(user) else [own]}
            publishers.sign_and_show(client, name, signed_by=signed_by, **change)
        key = client.give_namespace(name, user)
    echo(f"{user} ({key[:ID_CHARS]}) is owner of {name!r}")


@namespace.command(short_help="End your own role.")
@namespace_argument
@trackers_option
def leave(name: str, trackers: str | None) -> None:
    """End your own role in NAMESPACE. The last owner gives it to another user first."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        listed = publishers.newest_list(client, name)
        client.leave_namespace(name)
        publishers.warn_if_listed(client, name, listed)
    echo(f"you have no role in {name!r} any more")


@namespace.command(short_help="Ask the owners for a role.")
@namespace_argument
@role_option("What you want to do there.")
@click.option("--message", default="", metavar="TEXT", help="A text for the owners.")
@trackers_option
def request(name: str, role: str, message: str, trackers: str | None) -> None:
    """Ask the owners of NAMESPACE for a role. 'namespace requests' shows their answer.

    A closed namespace does not tell others that it exists. So any name can be asked for, and nobody
    may answer.
    """
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        left_s = client.request_role(name, role, message=message)
        key = publishers.own_key(client)[:ID_CHARS]
    echo(
        f"you ask to be {role} of {name!r}. Its owners, if there are any, can accept within "
        f"{duration(left_s)}; '{APP} namespace requests' shows their answer. Tell them your "
        f"key id: {key}"
    )


@namespace.command(short_help="List requests for roles.")
@click.argument("name", metavar="[NAMESPACE]", default="")
@trackers_option
@json_option
def requests(name: str, trackers: str | None, as_json: bool) -> None:
    """List your requests for roles, and those that you can accept or refuse. With NAMESPACE, only
    those to this one."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        found = list(client.role_requests(name))
    if as_json:
        emit_json({"requests": [*map(asdict, found)]})
        return
    columns = "namespace", "role", "user", "id", "state", "ends in", "message"
    print_table(columns, map(_request_row, found))


def _request_row(one: RequestedRole) -> tuple[str, ...]:
    who = one.name or "-", one.key[:ID_CHARS]
    return one.namespace, one.role, *who, one.state, duration(one.left_s), one.message


@namespace.command(short_help="Accept a request for a role.")
@namespace_argument
@user_argument
@role_option("Accept up to this role.")
@signed_by_option
@trackers_option
def accept(
    name: str,
    user: str,
    role: str,
    signed_by: Sequence[str],
    trackers: str | None,
) -> None:
    """Give USER the role in NAMESPACE that they asked for. Whoever asks to be an owner needs '--as
    owner' here. A key id as USER also signs the list of publishers, as with 'grant'."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        member = client.accept_request(name, user, role)
        echo(f"{member.name} ({member.key[:ID_CHARS]}) is {member.role} of {name!r}")
        publishers.after_grant(client, name, user, member.key, member.role, signed_by)


@namespace.command(short_help="Refuse a request for a role.")
@namespace_argument
@user_argument
@trackers_option
def refuse(name: str, user: str, trackers: str | None) -> None:
    """Refuse the request of USER for a role in NAMESPACE. They cannot repeat it before it ends."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        member = client.refuse_request(name, user)
    echo(f"{member.name} ({member.key[:ID_CHARS]}) does not become {member.role} of {name!r}")


@namespace.command(short_help="Take the role of a user away.")
@namespace_argument
@user_argument
@click.option(
    "--void", is_flag=True, help="For a stolen key: hosts refuse all that it ever signed."
)
@signed_by_option
@trackers_option
def revoke(
    name: str,
    user: str,
    void: bool,
    signed_by: Sequence[str],
    trackers: str | None,
) -> None:
    """Take the role of USER in NAMESPACE away, and their key off the list of publishers. What they
    signed so far stays valid. The last owner stays."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        key = client.ungrant(name, user)
        echo(f"{user} ({key[:ID_CHARS]}) has no role in {name!r}")
        if key == publishers.own_key(client):
            publishers.warn_if_listed(client, name, publishers.newest_list(client, name))
        else:
            publishers.after_revoke(client, name, key, signed_by, void=void)


@namespace.command(short_help="List who has a role.")
@namespace_argument
@trackers_option
@json_option
def show(name: str, trackers: str | None, as_json: bool) -> None:
    """List who has a role in NAMESPACE, and what its signed list of publishers says of each key."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        members = client.namespace_members(name)
        listed = publishers.states_of(publishers.newest_list(client, name))
    if as_json:
        emit_json({"members": [*map(asdict, members)], **({"listed": listed} if listed else {})})
        return
    rows = {one.key: (one.name or "-", str(one.role), one.key[:ID_CHARS]) for one in members}
    if not listed:
        print_table(("name", "role", "id"), [*rows.values()])
        return
    rows |= {key: ("-", "-", key[:ID_CHARS]) for key in listed if key not in rows}
    columns = "name", "role", "id", "signed list"
    print_table(columns, [(*row, listed.get(key, "-")) for key, row in rows.items()])


@namespace.command("list", short_help="List the namespaces.")
@trackers_option
@json_option
def list_command(trackers: str | None, as_json: bool) -> None:
    """List the namespaces that somebody created, with your role."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        found = list(client.namespaces())
    if as_json:
        emit_json({"namespaces": [*map(asdict, found)]})
        return
    rows = [(one.name, one.role or "-", "closed" if one.closed else "open") for one in found]
    print_table(("namespace", "your role", "to others"), rows)


@namespace.command(short_help="Hide the names from others.")
@namespace_argument
@trackers_option
def close(name: str, trackers: str | None) -> None:
    """Show the names in NAMESPACE only to those with a role there, and to operators."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        client.close_namespace(name)
    echo(f"only those with a role see names in {name!r}")


@namespace.command("open", short_help="Show the names to all.")
@namespace_argument
@trackers_option
def open_command(name: str, trackers: str | None) -> None:
    """Show the names in NAMESPACE to all of the cluster."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        client.open_namespace(name)
    echo(f"all of the cluster see names in {name!r}")


@namespace.command(short_help="End a namespace; its names stay.")
@namespace_argument
@trackers_option
def dissolve(name: str, trackers: str | None) -> None:
    """End NAMESPACE. Its names stay, all may see them, and publishers write them. Hosts that follow
    its list of publishers go on doing so."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        client.dissolve_namespace(name)
    echo(f"all may see names in {name!r}, and publishers write them")
