"""The command ``user``: people, their machines, and what they may use."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict

import click

from tracker_raft.cli.access import certs, revoke
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client.calls.arguments import OMITTED
from tracker_raft.client.calls.users import keys_of
from tracker_raft.client.results import Quota, QuotaUse, UserState
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.operation import ID_CHARS
from tracker_raft.protocol.quotas import AS_ALL, UNLIMITED
from tracker_raft.support.output.printing import print_table
from tracker_raft.support.output.units import duration
from tracker_raft.support.output.units import size as bytes_text
from tracker_raft.support.values import size_of, text_of


class Limit(click.ParamType):  # type: ignore[type-arg]  # no generic before click 8.4
    """The type of a quota option: a number, ``none`` for no limit, or ``common`` for the common
    quota."""

    name = "limit"

    def __init__(self, parse: Callable[[str], int] = int) -> None:
        self.parse = parse

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> int:
        text = text_of(str(value))
        if text.lower() in _WORDS:
            return _WORDS[text.lower()]
        try:
            limit = self.parse(text)
        except BadRequest as error:
            self.fail(f"{error}; or 'none' or 'common'", param, ctx)
        except ValueError:
            limit = 0
        if limit < 1:
            self.fail(f"{text!r}: expected a number above 0, 'none' or 'common'", param, ctx)
        return limit


_WORDS = {"none": UNLIMITED, "common": AS_ALL}


@click.group(
    short_help="List users and set their quotas.",
    help="""\
    List the users of the cluster and set their quotas. You need the operator role.

    Each machine has a key. The keys whose certificates have the same name are one user. 'certs' and
    'revoke' are the same as without 'user'.

    \b
    Examples:
      p2p-cluster user list
      p2p-cluster user revoke ann
      p2p-cluster user quota ann --names 1000 --bytes 500G
    """,
)
def user() -> None: ...


user.add_command(certs)
user.add_command(revoke)


@user.command("list", short_help="List the users.")
@trackers_option
@json_option
def list_command(trackers: str | None, as_json: bool) -> None:
    """List the users with their roles, the number of their machines, when the newest of their
    certificates was issued, and what they published. A machine in use renews its certificate every
    few days."""
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        found = client.users()
    if as_json:
        emit_json({"users": [*map(asdict, found)]})
        return
    columns = "user", "role", "machines", "renewed", "names", "bytes", "namespaces"
    print_table(columns, map(_row, found), spare=("namespaces", "renewed"))


def _row(one: UserState) -> tuple[object, ...]:
    roles = ", ".join(dict.fromkeys(key.role for key in one.keys))
    renewed = f"{duration(min(key.age_s for key in one.keys))} ago"
    spaces = ", ".join(dict.fromkeys(f"{space.name} ({space.role})" for space in one.namespaces))
    names, size = (sum(getattr(key, kind) for key in one.keys) for kind in ("names", "size"))
    return one.name, roles, len(one.keys), renewed, names, bytes_text(size), spaces or "-"


@user.command(short_help="Show or set a user's quota.")
@click.argument("who", metavar="[NAME|ID]", default="")
@click.option(
    "--all",
    "for_all",
    is_flag=True,
    help="Use the common quota, which applies to users without their own.",
)
@click.option("--names", type=Limit(), metavar="N", help="Limit the number of published names.")
@click.option(
    "--bytes",
    "size",
    type=Limit(size_of),
    metavar="SIZE",
    help="Limit the size of all published versions.",
)
@click.option(
    "--sessions", type=Limit(), metavar="N", help="Limit the clients that write at the same time."
)
@click.option(
    "--requests",
    "requests_s",
    type=Limit(),
    metavar="N",
    help="Limit the requests per second to each tracker.",
)
@trackers_option
@json_option
def quota(
    who: str,
    for_all: bool,
    names: int | None,
    size: int | None,
    sessions: int | None,
    requests_s: int | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    """Show the usage and quota of a user, or your own without NAME. With options, set the quota for
    each of the user's machines. A limit is a number, 'none', or 'common' for the common quota."""
    change = (names, size, sessions, requests_s) != (None,) * 4
    if (for_all and who) or (change and not for_all and not who):
        raise click.UsageError("name a user, or use --all; nothing was changed")

    def ask(key: str) -> QuotaUse:
        if not change:
            return client.quota(key)
        limits = {"names": names, "size": size, "sessions": sessions, "requests_s": requests_s}
        return client.set_quota(key or OMITTED, **limits)

    with TrackerClient(settings=cluster_meant(trackers)) as client:
        keys = [one.key for one in keys_of(who, list(client.certificates()))] if who else [""]
        if not keys:
            raise click.UsageError(
                f"no valid certificate has the name or id {who!r}; nothing was changed. 'user "
                f"list' shows the users"
            )
        found = {key: ask(key) for key in keys}
    if as_json:
        emit_json({"quotas": [{"key": key, **asdict(one)} for key, one in found.items()]})
        return
    rows = [_limits("all", "may use", found[""].common)] if for_all else []
    for key, one in found.items() if not for_all else ():
        whose = key[:ID_CHARS] or "you"
        rows.append((whose, "uses", str(one.names), bytes_text(one.size), str(one.sessions), "-"))
        rows.append(_limits(whose, "may use", one.quota))
    print_table(("id", "", "names", "bytes", "sessions", "requests/s"), rows)


def _limits(whose: str, what: str, most: Quota) -> tuple[str, ...]:
    numbers = (str(limit or "any") for limit in (most.names, most.sessions, most.requests_s))
    names, sessions, requests = numbers
    return whose, what, names, bytes_text(most.size) if most.size else "any", sessions, requests
