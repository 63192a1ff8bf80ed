"""The commands ``invite``, ``join``, ``certs``, ``revoke`` and ``rotate-ca``: who may connect."""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict
from datetime import UTC, datetime

import click

from tracker_raft.cli.authority_text import authority_text
from tracker_raft.cli.common import APP, emit_json, json_option
from tracker_raft.cli.selection import (
    cluster_meant,
    trackers_option,
)
from tracker_raft.cli.value_types import Duration, time_option
from tracker_raft.client.calls.access import JOIN_LINE_S
from tracker_raft.client.calls.authorities import ROTATE_S
from tracker_raft.client.calls.users import invited_by, joined_like, keys_of
from tracker_raft.client.results import KeyState, OpenJoinLine
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.joining import Joined
from tracker_raft.client.trust.this_user import join_as_user
from tracker_raft.config import ID_RULE, NODE_ID, Address, MachineLimits
from tracker_raft.errors import BadRequest, Conflict, Forbidden, LocalError, OtherFounding, P2PError
from tracker_raft.fleet.cli.host_keys import HostKeys
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_token import ADDRESSES_MAX, TEXT_CHARS_MAX, JoinToken, secret_in
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.access import TOKEN_TTL_MAX_MS, AccessRole
from tracker_raft.protocol.operation import ID_CHARS
from tracker_raft.protocol.rollover import RotateMode
from tracker_raft.support.net.own_addresses import says_loopback
from tracker_raft.support.output.hints import command_line
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import duration
from tracker_raft.support.system import arguments
from tracker_raft.support.values import decoded

MAY = {
    AccessRole.READER: "fetch files",
    AccessRole.PUBLISHER: "fetch and publish files",
    AccessRole.OPERATOR: "manage the cluster and invite others",
    AccessRole.TRACKER: "add a tracker to the cluster",
}
ID_CHARS_MIN = 8
"""The fewest leading digits of an id that ``revoke`` accepts."""
REVOKED_S = 1.0
"""How long a repeated ``join`` waits to hear whether its key is revoked. It delays a boot without
trackers."""


@click.command(
    short_help="Print a join token for a user or a tracker.",
    help="""\
    Print a join token for this cluster. Users pass it to 'join', and trackers pass it to
    'node --join'. The token contains a secret, so send it over a channel that you trust.

    \b
    Roles:
      reader     fetch files, and pass on their pieces
      publisher  also publish, tag and remove names
      operator   also invite, revoke, change trackers, take backups
      tracker    run another tracker

    \b
    Examples:
      p2p-cluster invite --data-dir n1
      p2p-cluster invite --as publisher --name ann --for 1d
      p2p-cluster invite --as tracker --uses 2
    """,
)
@click.option(
    "--as",
    "role",
    type=click.Choice([role.value for role in AccessRole]),
    default=AccessRole.READER.value,
    show_default=True,
    help="The role that the token grants.",
)
@click.option(
    "--name",
    default="",
    help="The name in the new certificates. Default: each user chooses a name.",
)
@click.option(
    "--uses",
    type=click.IntRange(1, MachineLimits().token_uses_max),
    default=1,
    show_default=True,
    metavar="N",
    help="How many machines can use the token.",
)
@click.option(
    "--for",
    "valid_s",
    type=Duration(least_s=1),
    default=duration(JOIN_LINE_S),
    show_default=True,
    metavar="TIME",
    help="How long the token is valid: 90s, 15m, 2h or 7d.",
)
@click.option(
    "--trust",
    type=click.Choice([one.value for one in SignerTrust]),
    help="Whose signatures the new members accept; see 'trust'. Release 0.3 can use only tokens "
    "with pinned. Default: your own choice.",
)
@click.option(
    "--via",
    metavar="HOST:PORT,...",
    help="Put these addresses into the token, such as that of a load balancer in front of the "
    "trackers. Default: the trackers' own addresses.",
)
@trackers_option
def invite(
    role: str,
    name: str,
    uses: int,
    valid_s: float,
    trust: str | None,
    via: str | None,
    trackers: str | None,
) -> None:
    addresses = () if via is None else _addresses_in(via)
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        if name and not NODE_ID.fullmatch(name):
            raise BadRequest(f"--name {name!r}: expected {ID_RULE}")
        if valid_s > (most_s := TOKEN_TTL_MAX_MS / 1000):
            raise BadRequest(f"--for {duration(valid_s)}: expected at most {duration(most_s)}")
        line = client.join_line(role, name=name, uses=uses, valid_s=valid_s, trust=trust)
    if addresses:
        line = str(dataclasses.replace(JoinToken.parse(line), trackers=addresses))
    echo(line)
    who = f"up to {uses} machines" if uses > 1 else name or "one machine"
    as_tracker = f"{APP} node --join TOKEN --id ID --data-dir DIR --listen HOST:PORT"
    how = as_tracker if role == AccessRole.TRACKER else f"{APP} join TOKEN"
    named = f" under the name {name}" if name and uses > 1 else ""
    echo(f"{who} can join as {role}{named} within {duration(valid_s)}, with '{how}'", err=True)
    hosts = [one.host for one in JoinToken.parse(line).trackers]
    if all(map(says_loopback, hosts)):
        echo(
            "the token has only loopback addresses, so it works only on this machine. For others, "
            "the trackers must listen on the network, as with 'up --listen HOST', or --via must "
            "name an address that leads to them",
            err=True,
        )


def _addresses_in(via: str) -> tuple[Address, ...]:
    """The addresses of ``--via``. Raises :class:`click.UsageError`."""
    try:
        found = tuple(map(Address.parse, via.replace(",", " ").split()))
    except BadRequest as error:
        raise click.UsageError(f"--via: {error}") from None
    if not 1 <= len(found) <= ADDRESSES_MAX:
        raise click.UsageError(f"--via has {len(found)} addresses, expected 1 to {ADDRESSES_MAX}")
    return found


@click.command(
    short_help="Join a cluster with a token from 'invite'.",
    help="""\
    Join a cluster with a join token from 'invite'. '-' reads the token from stdin, which keeps it
    out of the shell's history.

    This stores a key and a certificate in the user's configuration directory. All commands then
    find the cluster by themselves. To add a tracker, use 'node --join'. Joining the same cluster
    again only renews a certificate that has expired or is not valid yet, and learns of trackers
    that have moved, so a service may run it at every start. A key that has lapsed keeps its
    namespaces, also the key in P2P_IDENTITY.

    In a fleet, this user's running agent takes up the new certificate after --replace.

    \b
    Examples:
      p2p-cluster join 'p2p+join://...'
      p2p-cluster join - < token.txt
    """,
)
@click.argument("line", envvar="P2P_JOIN", metavar="TOKEN|-", default="")
@click.option("--name", help="Your name in the cluster. Default: user and machine.")
@click.option(
    "--replace",
    is_flag=True,
    help="Replace this user's certificate: for another cluster or role, after a revocation, or for "
    "a cluster that was founded again.",
)
def join(line: str, name: str | None, replace: bool) -> None:
    if line == "-":
        line = _typed_line()
    arguments.hide(secret_in(line))
    try:
        meant = JoinToken.parse(line)
        if name is not None and not NODE_ID.fullmatch(name):
            raise BadRequest(f"--name {name!r}: expected {ID_RULE}")
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    try:
        joined, how = join_as_user(meant, name, replace)
    except Conflict as error:
        raise click.UsageError(error.message) from None
    who = f"{joined.principal.name}, to {MAY[joined.principal.role]}"
    if how in (Joined.ALREADY, Joined.MOVED) and (why := _why_refused(joined)):
        # No error and no new key: a service runs this at every start, with the token that it has.
        echo(f"already joined as {joined.principal.name}, but {why}")
        return
    if how is Joined.ALREADY:
        echo(
            f"already joined as {who}; the token was not used. To change your role or name, or "
            f"after a revocation, add --replace"
        )
    elif how is Joined.MOVED:
        echo(
            f"already joined as {who}; saved the trackers' new addresses from the token. Running "
            f"commands take them up, except those that were given addresses"
        )
    elif how is Joined.RENEWED:
        echo(f"renewed the certificate of {who}; the token was not used")
    elif how is Joined.RETURNED:
        echo(f"joined again as {who}; your key and your namespaces stay the same")
    elif how is Joined.SWITCHED:
        echo(f"joined the other founding as {who}; your key stays the same, so you can go back")
    else:
        echo(f"joined as {who}; the certificate is in {joined.directory}")
    if joined.signer_trust is not meant.trust:
        echo(
            f"this machine keeps its trust setting '{joined.signer_trust}'; '{APP} trust "
            f"{meant.trust}' applies the setting of the token",
            err=True,
        )
    elif meant.trust is SignerTrust.CLUSTER:
        echo("this machine accepts every publisher whom the cluster admits", err=True)
    if how is Joined.REPLACED:
        echo("the old key was revoked or forgotten, so its roles in namespaces are gone", err=True)


def _why_refused(own: Credentials) -> str:
    """Say why ``own`` cannot use the trackers. Return empty text if it can, or none answers."""
    try:
        with TrackerClient(own.trackers(), identity=own) as client:
            client.status(deadline_s=REVOKED_S)
    except OtherFounding:
        return (
            "the trackers are of another founding now; the token was not used. If they have lost "
            "their data, bring their volumes back. If this is the cluster that you want, add "
            "--replace"
        )
    except P2PError as error:
        if isinstance(error, Forbidden) and "was revoked" in error.message:
            return (
                "that key was revoked, so the trackers refuse it; the token was not used. To join "
                "with a new key, add --replace"
            )
    return ""


def _typed_line() -> str:
    """Read stdin until a join token is complete: a terminal sends no end of file."""
    data = b""
    while len(data) <= TEXT_CHARS_MAX and (row := sys.stdin.buffer.readline(TEXT_CHARS_MAX + 1)):
        data += row
        with suppress(BadRequest):
            return str(JoinToken.parse(decoded(data)))
        if sys.stdin.isatty() and data.strip() and not row.strip():
            break  # an empty row after a wrong line
    try:
        return decoded(data)
    except BadRequest as error:
        raise click.UsageError(f"the input is no join token: {error}") from None


@click.command(
    short_help="List certificates and open join tokens.",
    help="""\
    List the valid and revoked keys, then the open join tokens. Each row names the inviter. Trackers
    and clients renew their certificates by themselves, unless they are revoked. The last line
    describes the certificate authority.

    \b
    Example:
      p2p-cluster certs
    """,
)
@trackers_option
@json_option
def certs(trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        keys, lines = list(client.certificates()), client.open_join_lines()
        authorities = client.authorities()
    if as_json:
        found = {"keys": [*map(asdict, keys)], "join_lines": [*map(asdict, lines)]}
        emit_json({**found, "authorities": asdict(authorities)})
        return
    _print_access(keys, lines, {one.key: one.name for one in keys})
    echo(authority_text(authorities, datetime.now(UTC)))


def _print_access(
    keys: Iterable[KeyState], lines: Iterable[OpenJoinLine], names: dict[str, str]
) -> None:
    """Print a table of keys and open join tokens. ``names`` has the names of all keys by id, to
    show who invited each."""
    rows = [
        (*_key_row(one), names.get(one.inviter) or one.inviter[:ID_CHARS] or "-")
        for one in sorted(keys, key=lambda one: (one.role, one.name))
    ]
    rows += [
        (*_line_row(one), names.get(one.maker) or one.maker[:ID_CHARS] or "-") for one in lines
    ]
    print_table(("name", "role", "ends in", "id", "state", "invited by"), rows)


def _key_row(one: KeyState) -> tuple[str, ...]:
    state = "revoked" if one.revoked else "valid" if one.left_s else "ended"
    ends = "-" if one.revoked else duration(one.left_s)
    return one.name or "-", one.role or "-", ends, one.key[:ID_CHARS], state


def _line_row(one: OpenJoinLine) -> tuple[str, ...]:
    state = f"join token for {one.uses}"
    return one.name or "-", one.role, duration(one.left_s), one.id.hex()[:ID_CHARS], state


@click.command(
    short_help="Revoke a user, a key or a join token.",
    help="""\
    Revoke certificates. The trackers refuse these keys from now on, and peers stop serving them
    within 15 minutes. The join tokens that the keys used or made end.

    \b
    The argument is the first of these that matches:
      a name from 'certs'     all keys of that user
      an id from 'certs'      one key, or one join token

    If the command would revoke several keys, it lists them and needs --force.

    In a fleet, the argument may also be a host from 'agents', or its peer id, and means the key of
    that host. A key that several hosts share needs --force. A host chooses its own name. So if
    several keys claim a host name, or the key is an operator's, you must give the id.

    \b
    Examples:
      p2p-cluster revoke ann-laptop
      p2p-cluster revoke 3f9a0c5b
      p2p-cluster revoke eve --invited
    """,
)
@click.argument("who", metavar="NAME|ID")
@click.option(
    "--invited",
    is_flag=True,
    help="Also revoke everyone who joined with a join token that the user made or used, and "
    "everyone whom they invited. Trackers and your own key stay valid.",
)
@click.option("--force", is_flag=True, help="Revoke several keys at once.")
@trackers_option
def revoke(who: str, invited: bool, force: bool, trackers: str | None) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        keys, lines = list(client.certificates()), client.open_join_lines()
        agents = list(client.agents())
        hosts, typed = HostKeys(agents, keys), who
        ended = [one for one in lines if _is_start(who, one.id.hex())]
        if not (ended or keys_of(who, keys) or (invited and invited_by(who, keys))):
            who = hosts.key_to_revoke(who, force=force)
        others = invited_by(who, keys) if invited else []
        meant = [*keys_of(who, keys), *filter(client.may_revoke, others)]
        if not meant and not ended:
            of_hosts = f", and '{APP} agents' lists the hosts" if agents else ""
            raise click.UsageError(
                f"no valid certificate or join token is named {who!r}; nothing was done. "
                f"'{APP} certs' lists them{of_hosts}"
            )
        if not force and (last := _last_tracker(meant, keys)):
            raise LocalError(
                f"{last.name} is the only tracker, and revoking its key would lock you out; "
                f"nothing was done. '{APP} replace-node' replaces a tracker; --force revokes the "
                f"key"
            )
        if len(meant) + len(ended) > 1 and not force:
            _print_access(meant, ended, {one.key: one.name for one in keys})
            raise LocalError("nothing was done; --force revokes all of these")
        for line in ended:
            client.end_join_line(line.id)
            echo("the join token has ended")
        for one in client.revoke_user(who, invited=invited) if meant else ():
            known = f"{one.role} {one.name}" if one.name else "a key that no tracker knows"
            used = f", the key of {names}" if (names := hosts.users_of(one.key)) else ""
            echo(f"revoked {known} ({one.key[:ID_CHARS]}){used}")
        left = {one.id for one in (*client.open_join_lines(), *ended)}
        for line in [one for one in lines if one.id not in left]:
            echo(
                f"its join token has ended, with {line.uses} of its uses left; "
                f"'{APP} invite --as {line.role}' makes another one"
            )
        for one in hosts.keys_of(typed):
            if not one.revoked and one not in meant:
                again = command_line("revoke", one.key[:ID_CHARS])
                echo(
                    f"warning: host {typed} uses another key, which stays valid: {one.role} "
                    f"{one.name}. To revoke it too, run: {again}",
                    err=True,
                )
        if not invited and (alike := joined_like(who, keys)):
            count = f"{len(alike)} other{'s' if len(alike) > 1 else ''}"
            example = hosts.users_of(alike[0].key) or alike[0].name
            again = command_line("revoke", who if who == typed else who[:ID_CHARS], "--invited")
            echo(
                f"{count} joined with the same token, such as {example}. If you do not know them, "
                f"'{again}' revokes them too",
                err=True,
            )
        for one in others:
            if not client.may_revoke(one):
                why = "remove it first" if one.role == AccessRole.TRACKER else "it is your own"
                echo(f"{one.role} {one.name} ({one.key[:ID_CHARS]}) stays: {why}", err=True)


def _last_tracker(meant: list[KeyState], keys: list[KeyState]) -> KeyState | None:
    """The key of the only tracker, if it is among ``meant``."""
    valid = [one for one in keys if one.role == AccessRole.TRACKER and not one.revoked]
    return valid[0] if len(valid) == 1 and valid[0] in meant else None


@click.command(
    short_help="Replace the certificate authorities.",
    help="""\
    Replace the authorities that issue all certificates, while the cluster runs. Trackers and
    clients renew their certificates by themselves. The old authorities are accepted for 8 more
    days, for clients that are offline now.

    After a tracker was compromised, remove it first, then use --now. The trackers then refuse all
    certificates from the old authorities, and all join tokens end. Clients renew their certificates
    when they next connect.

    \b
    Examples:
      p2p-cluster rotate-ca
      p2p-cluster remove-node n3 && p2p-cluster rotate-ca --now
    """,
)
@click.option(
    "--now",
    "mode",
    flag_value=RotateMode.NOW.value,
    help="Refuse the old certificates as soon as all trackers have the new authorities.",
)
@click.option(
    "--finish",
    "mode",
    flag_value=RotateMode.FINISH.value,
    help="Stop accepting the authorities that the last 'rotate-ca' replaced. Create no new ones.",
)
@time_option(
    "--timeout",
    "How long to wait for all trackers. The replacement continues after that.",
    default=ROTATE_S,
    least_s=1,
)
@trackers_option
@json_option
def rotate_ca(mode: str | None, timeout_s: float, trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        state = client.rotate_authorities(
            mode or RotateMode.BEGIN,
            deadline_s=timeout_s,
            progress=lambda text: echo(text, err=as_json),
        )
    if as_json:
        emit_json(asdict(state))
    else:
        echo(f"all trackers use the new authorities; {authority_text(state, datetime.now(UTC))}")
        if mode != RotateMode.FINISH:
            echo(
                f"saved authorities are out of date now: run '{APP} save-authorities FILE', and "
                f"take a backup. The secret has changed too: '{APP} show-secret' prints it",
                err=True,
            )


def _is_start(who: str, whole: str) -> bool:
    return len(who) >= ID_CHARS_MIN and whole.startswith(who)
