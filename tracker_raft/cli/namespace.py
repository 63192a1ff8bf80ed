"""The command ``namespace``: who may write and see which names."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import Any, TypeVar

import click

from tracker_raft.cli import publishers
from tracker_raft.cli.common import APP, emit_json, json_option
from tracker_raft.cli.publishers import signed_by_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client.results import RequestedRole
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.publisher_lists import is_key
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.origins.shared_layers import close_mirror
from tracker_raft.protocol.namespaces import NamespaceRole
from tracker_raft.protocol.operation import ID_CHARS
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.printing import echo, print_table, with_typed_options
from tracker_raft.support.output.units import duration

_Function = TypeVar("_Function", bound=Callable[..., Any])

namespace_argument = click.argument("name", metavar="NAMESPACE")
user_argument = click.argument("user")


def role_option(help: str) -> Callable[[_Function], _Function]:
    roles = click.Choice([role.value for role in NamespaceRole])
    default = NamespaceRole.PUBLISHER.value
    return click.option("--as", "role", type=roles, default=default, show_default=True, help=help)


@click.group(
    short_help="Control who may publish and see a team's names.",
    help="""\
    Control who may publish, tag, remove and see which names. The namespace of a name is its first
    part: 'models' for 'models/a'. A namespace that nobody has created is open to all publishers.

    USER is a name in the cluster, or 8 or more digits of a key id. Namespaces need a cluster with
    an identity.

    Roles decide what the trackers accept. Machines that fetch follow a list of publishers that an
    owner signs. 'grant', 'accept' and 'give' sign that list if USER is 16 or more digits of a key
    id. 'revoke' also signs it.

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
@click.option(
    "--owner", default="", metavar="USER", help="Make USER the owner. You need the operator role."
)
@trackers_option
def create(name: str, owner: str, trackers: str | None) -> None:
    """Create NAMESPACE and become its owner. If it already contains names, only an operator can
    create it."""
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
    """Give USER a role in NAMESPACE, in place of any earlier role. If USER is 16 or more digits of
    a key id, also sign the list of publishers, so that all machines accept that key."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        key = client.grant(name, user, role)
        echo(f"{_who(client, name, user, key)} is {role} of {name!r}")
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
        echo(f"{_who(client, name, user, key)} is owner of {name!r}")


def _who(client: TrackerClient, name: str, user: str, key: str) -> str:
    """Return the user's name with the id of ``key``, which has a role in the namespace ``name``.
    ``user`` is what was typed: a name, or digits of that id."""
    if key.startswith(user.lower()):
        user = ""
        with suppress(P2PError):  # the role is given, so the command must not fail here
            user = next((one.name for one in client.namespace_members(name) if one.key == key), "")
    return f"{user} ({key[:ID_CHARS]})" if user else f"key {key[:ID_CHARS]}"


@namespace.command(short_help="Give up your own role.")
@namespace_argument
@trackers_option
def leave(name: str, trackers: str | None) -> None:
    """Give up your role in NAMESPACE. The last owner must first give the namespace to another
    user."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        listed = publishers.newest_list(client, name)
        client.leave_namespace(name)
        publishers.warn_if_listed(client, name, listed)
    echo(f"you have no role in {name!r} any more")


@namespace.command(short_help="Ask the owners for a role.")
@namespace_argument
@role_option("What you want to do there.")
@click.option("--message", default="", metavar="TEXT", help="A message for the owners.")
@trackers_option
def request(name: str, role: str, message: str, trackers: str | None) -> None:
    """Ask the owners of NAMESPACE for a role. 'namespace requests' shows their answer.

    A closed namespace does not reveal that it exists. So the command accepts any namespace, and a
    request for a mistyped one gets no answer.
    """
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        left_s = client.request_role(name, role, message=message)
        key = publishers.own_key(client)[:ID_CHARS]
    answer = with_typed_options(f"'{APP} namespace requests' shows their answer")
    accept = quoted_command("namespace", "accept", name, key, "--as", role)
    echo(
        f"you ask to be {role} of {name!r}. Its owners, if there are any, can accept within "
        f"{duration(left_s)}; {answer}. Tell them your key id: {key}. They run {accept}"
    )


@namespace.command(short_help="List requests for roles.")
@click.argument("name", metavar="[NAMESPACE]", default="")
@trackers_option
@json_option
def requests(name: str, trackers: str | None, as_json: bool) -> None:
    """List your requests for roles, and those that you can accept or refuse. With NAMESPACE, list
    only the requests for that namespace."""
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
    """Give USER the role in NAMESPACE that they asked for. To accept a request for the owner role,
    add '--as owner'. A key id as USER also signs the list of publishers, as with 'grant'."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        member = client.accept_request(name, user, role)
        echo(f"{member.name} ({member.key[:ID_CHARS]}) is {member.role} of {name!r}")
        publishers.after_grant(client, name, user, member.key, member.role, signed_by)


@namespace.command(short_help="Refuse a request for a role.")
@namespace_argument
@user_argument
@trackers_option
def refuse(name: str, user: str, trackers: str | None) -> None:
    """Refuse the request of USER for a role in NAMESPACE. The user cannot ask again until the
    request expires."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        member = client.refuse_request(name, user)
    echo(f"{member.name} ({member.key[:ID_CHARS]}) does not become {member.role} of {name!r}")


@namespace.command(short_help="Remove a user's role.")
@namespace_argument
@user_argument
@click.option(
    "--void",
    is_flag=True,
    help="For a stolen key: make all machines refuse everything that it ever signed.",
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
    """Remove the role of USER in NAMESPACE, and remove their key from the list of publishers. Their
    earlier signatures stay valid. The last owner cannot be removed."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        key = client.ungrant(name, user)
        echo(f"{user} ({key[:ID_CHARS]}) has no role in {name!r}")
        if key == publishers.own_key(client):
            publishers.warn_if_listed(client, name, publishers.newest_list(client, name))
        else:
            publishers.after_revoke(client, name, key, signed_by, void=void)


@namespace.command(short_help="List the members and their roles.")
@namespace_argument
@trackers_option
@json_option
def show(name: str, trackers: str | None, as_json: bool) -> None:
    """List the members of NAMESPACE, their roles, and the state of each key in the signed list of
    publishers."""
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
    """List the namespaces, with your role in each."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        found = list(client.namespaces())
    if as_json:
        emit_json({"namespaces": [*map(asdict, found)]})
        return
    rows = [(one.name, one.role or "-", "closed" if one.closed else "open") for one in found]
    print_table(("namespace", "your role", "to others"), rows)


@namespace.command(short_help="Hide the names from non-members.")
@namespace_argument
@trackers_option
def close(name: str, trackers: str | None) -> None:
    """Show the names in NAMESPACE only to its members and to operators."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        client.close_namespace(name)
    echo(f"only members and operators see names in {name!r}")
    grant = quoted_command("namespace", "grant", name, "USER", "--as", "reader")
    echo(with_typed_options(f"a machine needs a role to keep their copies: {grant}"), err=True)


@namespace.command("close-mirror", short_help="Keep shared private layers among agents.")
@click.option(
    "--line", "lines", multiple=True, metavar="ID", help="Also admit this join token. Repeatable."
)
@trackers_option
def close_mirror_command(lines: Sequence[str], trackers: str | None) -> None:
    """Keep the layers of 'agent --oci-share' from the cluster's other readers. The command closes
    the namespace 'hf-mirror'. It admits the running agents, and each open join token that only they
    have used. You need the operator role, and can repeat the command."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        for change in close_mirror(client, lines):
            echo(change)


@namespace.command("open", short_help="Show the names to all users.")
@namespace_argument
@trackers_option
def open_command(name: str, trackers: str | None) -> None:
    """Show the names in NAMESPACE to all users of the cluster."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        client.open_namespace(name)
    echo(f"all users see names in {name!r}")


@namespace.command(short_help="End a namespace; its names stay.")
@namespace_argument
@trackers_option
def dissolve(name: str, trackers: str | None) -> None:
    """End NAMESPACE. Its names stay. All users can then see them, and all publishers can change
    them. Machines keep following its list of publishers."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        client.dissolve_namespace(name)
    echo(f"all users see names in {name!r}, and all publishers can change them")
