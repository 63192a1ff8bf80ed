"""Which cluster a command means, and with which identity."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from tracker_raft.cli.common import (
    CLUSTER_MEANT,
    DATA_DIR_USED,
    JSON_WANTED,
    OF_PEERS,
    given_path,
)
from tracker_raft.cli.trackers_here import advice, command_for, trackers_here
from tracker_raft.cluster.single_trackers import SingleTracker, other_owner, own_trackers
from tracker_raft.cluster.state import LAYOUT_NAME, Layout
from tracker_raft.errors import (
    BadRequest,
    LocalError,
)
from tracker_raft.identity import own_clusters
from tracker_raft.identity.credentials import DIRECTORY, Credentials, are_in
from tracker_raft.settings import (
    FILE_NAME,
    NO_IDENTITY,
    TRACKERS_ENV,
    Settings,
    addresses_among,
    config_file,
    last_recorded,
    record_last,
)
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.user_dirs import APP, NO_HOME, user_data

_FOUND = f"{__name__}.found"
"""The key in click's ``meta`` that caches the data directory of the only tracker on this machine
(:func:`_only_tracker`)."""


def trackers_option[Function: Callable[..., Any]](function: Function) -> Function:
    """Add ``--trackers``, ``--data-dir``, ``--config`` and ``--identity``. Every command that asks
    trackers has them. It receives only the first, and passes that to :func:`cluster_meant`."""

    def given(ctx: click.Context, param: click.Parameter, value: str | None) -> str | None:
        if value is None or value.strip():
            return value
        if ctx.get_parameter_source(str(param.name)) is ParameterSource.COMMANDLINE:
            # Usually from an unset shell variable: 'rm' could then change another cluster.
            raise click.BadParameter("it is empty; omit it to use the cluster last started here")
        return None

    function = click.option(
        "--identity",
        metavar="DIR",
        expose_value=False,
        callback=_remember,
        help="Directory with your certificate, or 'none' to connect without TLS. Default: your "
        "certificate for the cluster that you joined.",
    )(function)
    function = click.option(
        "--config",
        type=given_path,
        metavar="FILE",
        expose_value=False,
        is_eager=True,
        callback=_remember,
        help=f"Use this settings file instead of the user's {FILE_NAME}.",
    )(function)
    function = click.option(
        "--data-dir",
        type=given_path,
        metavar="DIR",
        expose_value=False,
        callback=_remember,
        help="Use the cluster of the tracker whose data is in DIR, as its operator.",
    )(function)
    return click.option(
        "--trackers",
        envvar=TRACKERS_ENV,
        metavar="HOST:PORT,...",
        callback=given,
        help="Tracker addresses. One live tracker is enough. Default: "
        f"${TRACKERS_ENV}, else {FILE_NAME}, else the cluster that you last started or "
        "joined here.",
    )(function)


def _remember(ctx: click.Context, param: click.Parameter, value: Path | str | None) -> None:
    if value == "":
        raise click.BadParameter("it is empty; omit it to use the default")
    ctx.meta[f"{__name__}.{param.name}"] = value


def _given(name: str) -> Any:
    """The value of ``--data-dir``, ``--config`` or ``--identity``."""
    context = click.get_current_context(silent=True)
    return None if context is None else context.meta.get(f"{__name__}.{name}")


def settings_given() -> Settings:
    """The settings in the environment and the file, and ``--identity``. Raises
    :class:`click.UsageError`."""
    try:
        return Settings.load(_given("config")).but(identity=_given("identity"))
    except BadRequest as error:
        raise click.UsageError(str(error)) from None


def cluster_meant(trackers: str | None) -> Settings:
    """The settings with the trackers of the selected cluster, and the identity for it.

    The first of: ``--data-dir``; ``trackers``; P2P_TRACKERS; the settings file; the cluster of the
    given identity; the cluster last started or joined here; the only tracker that this user runs
    here. Invalid addresses are ignored with a warning. Raises :class:`click.UsageError` if there is
    none.
    """
    settings = _select(trackers, data_dir := data_dir_meant(trackers))
    if context := click.get_current_context(silent=True):
        if data_dir is not None and _given("identity") is None:
            context.meta[DATA_DIR_USED] = data_dir
        name = context.params.get("name") or context.params.get("prefix")
        if isinstance(name, str) and ":" in name and CLUSTER_MEANT not in context.meta:
            from tracker_raft.cli.colon_warning import warn_of_colon  # a tracker holds no client

            warn_of_colon(context, settings, name)
        context.meta[CLUSTER_MEANT] = settings
    return settings


def data_dir_given() -> Path | None:
    """The value of ``--data-dir``."""
    data_dir: Path | None = _given("data_dir")
    return data_dir


def data_dir_meant(trackers: str | None) -> Path | None:
    """The value of ``--data-dir``. If nothing selects a cluster, the directory of the only tracker
    that this user runs here. Raises :class:`click.UsageError`, and :class:`LocalError` for the
    directory of another user."""
    context = click.get_current_context(silent=True)
    if context is None:
        return None
    data_dir = data_dir_given()
    if data_dir is None:
        if _FOUND not in context.meta:
            context.meta[_FOUND] = None if trackers else _only_tracker(context)
        data_dir = context.meta[_FOUND]
    # Trackers from the environment are a default, which --data-dir replaces.
    elif context.get_parameter_source("trackers") is ParameterSource.COMMANDLINE:
        raise click.UsageError("--trackers and --data-dir both select a cluster; give only one")
    elif user := other_owner(data_dir):
        _require_usable(data_dir, user)
    return data_dir


def _require_usable(data_dir: Path, user: str) -> None:
    """Raise :class:`LocalError` if only its owner ``user`` may use ``data_dir``. The error gives
    the command to run as that user."""
    try:
        Credentials.found(data_dir / DIRECTORY)
    except PermissionError, LocalError:
        raise LocalError(
            f"data directory {data_dir} belongs to user {user}; nothing was done. Run the command "
            f"as that user: {command_for(SingleTracker(data_dir.absolute(), user=user))}"
        ) from None


def _only_tracker(context: click.Context) -> Path | None:
    own = own_trackers()
    if len(own) != 1 or last_cluster() is not None:
        return None
    settings, default, (data_dir, *_) = settings_given(), user_data(), own[0]
    if (
        settings.trackers
        or settings.identity is not None
        or settings.credentials() is not None
        or (default is not None and (default / LAYOUT_NAME).exists())
        or (context.command.name in OF_PEERS and are_in(data_dir / DIRECTORY))
        or len(trackers_here()) > 1
    ):
        return None
    if JSON_WANTED not in context.meta:  # there, stderr has only the error
        echo(f"using the tracker that runs here, in {data_dir}", err=True)
    return data_dir


def _select(trackers: str | None, data_dir: Path | None) -> Settings:
    if data_dir is not None:
        found = _cluster_in(data_dir.expanduser().absolute())
        if found is None:
            raise click.UsageError(why_no_cluster(data_dir))
        return found
    settings = settings_given()
    environment = os.environ.get(TRACKERS_ENV)
    given = TRACKERS_ENV if trackers == environment else "--trackers"  # click reads both
    for source, text in ((given, trackers), (TRACKERS_ENV, environment)):
        if text is not None and text.strip():
            return settings.but(trackers=_addresses(source, text))
    if named := settings.trackers:
        file = str(config_file(_given("config")))
        return settings.but(trackers=_addresses(file, " ".join(named)))
    if joined := _joined_cluster(settings):
        return joined
    place = last_cluster()
    hint = (
        f"set --trackers HOST:PORT,... or {TRACKERS_ENV}, join a cluster with '{APP} join TOKEN', "
        f"or start one on this machine: {APP} up 3"
    )
    if (context := click.get_current_context(silent=True)) and context.command.name not in OF_PEERS:
        hint += ". If another user runs a tracker here, name its directory with --data-dir"
    if place is None:
        raise click.UsageError(f"no trackers are known{cure(hint)}")
    found = _cluster_in(place)
    if found is None:
        raise click.UsageError(
            f"no trackers are known: the cluster last started, in {place}, is gone{cure(hint)}"
        )
    return found


def cure(otherwise: str) -> str:
    """The end of a message that no cluster is selected: how to use a tracker of this machine, or
    ``otherwise`` if it has none."""
    found, context = trackers_here(), click.get_current_context(silent=True)
    if not found:
        return f"; {otherwise}"
    if context is None or context.command.name not in OF_PEERS:
        return f". {advice(found)}"
    role = "publisher" if context.command.name in ("publish", "push", "share") else "reader"
    return (
        f". Join the cluster first, with '{APP} join TOKEN' and a token from 'invite'. "
        f"{advice(found, 'invite', '--as', role)}"
    )


def why_no_cluster(data_dir: Path) -> str:
    """The message for a ``--data-dir`` that selects nothing."""
    from tracker_raft.raft.log.head import NAME  # rarely needed, and it takes long

    if (data_dir.expanduser() / NAME).exists():
        return f"the tracker in {data_dir} has no identity: name its address with --trackers"
    context = click.get_current_context(silent=True)
    has_store = context is not None and "store" in context.params
    places = " or ".join(str(one.data_dir) for one in trackers_here())
    return (
        f"no cluster in {data_dir}: --data-dir takes the directory of '{APP} node' or '{APP} up'"
        + (f". Did you mean {places}?" if places else "")
        + (". --store sets the directory of the store" if has_store and not places else "")
    )


def _address_of(data_dir: Path) -> str:
    """The address of the tracker that this user runs in ``data_dir``; empty if there is none."""
    meant = data_dir.expanduser().resolve()
    return next((one.address for one in own_trackers() if one.data_dir.resolve() == meant), "")


def _cluster_in(data_dir: Path) -> Settings | None:
    """The cluster on this machine whose data is in ``data_dir``, or the cluster of one tracker that
    has its data there. Unless ``--identity`` is given, this is as their operator."""
    layout = Layout.load(data_dir)
    if layout is not None:
        own = own_clusters.operator_of(data_dir)
        trackers = layout.endpoints
    elif own := Credentials.found(data_dir / DIRECTORY):
        trackers = [*map(str, own.trackers())]
    elif address := _address_of(data_dir):
        trackers = [address]
    else:
        return None
    identity = _given("identity") or (NO_IDENTITY if own is None else str(own.directory))
    are_saved = not _given("identity")  # the list of another identity may be another cluster's
    return settings_given().but(
        trackers=tuple(trackers), identity=identity, trackers_are_saved=are_saved
    )


def _joined_cluster(settings: Settings) -> Settings | None:
    """The cluster of the given identity, else the joined one, unless another was started since."""
    named = settings.identity not in (None, NO_IDENTITY)
    if not named and last_cluster() is not None and not last_recorded().get("joined"):
        return None
    credentials = settings.credentials()
    listed = () if credentials is None else credentials.trackers()
    saved = settings.but(trackers=tuple(map(str, listed)), trackers_are_saved=True)
    return saved if listed else None


def _addresses(source: str, text: str) -> tuple[str, ...]:
    words = text.replace(",", " ").split()
    try:
        found = addresses_among(words, lambda why: echo(f"warning: {source}: {why}", err=True))
    except BadRequest as error:
        raise click.UsageError(f"{source}: {error}") from None
    if not found:
        raise click.UsageError(f"{source}: no address in {text!r}, expected HOST:PORT,...")
    return tuple(map(str, found))


def default_data_dir() -> Path:
    """The default data directory of a cluster. Raises :class:`LocalError` without a home."""
    place = user_data()
    if place is None:
        raise LocalError(f"{NO_HOME}: name a directory with --data-dir; nothing was done")
    return place


def remember_cluster(data_dir: Path) -> None:
    """Record ``data_dir`` as that of the cluster last started. Raises :class:`LocalError`."""
    layout = Layout.load(data_dir)
    trackers = [] if layout is None else layout.endpoints
    record_last({"data_dir": str(data_dir.absolute()), "trackers": trackers})


def last_cluster() -> Path | None:
    """The data directory of the cluster last started on this machine; None if unknown."""
    data_dir = last_recorded().get("data_dir")
    return Path(data_dir) if isinstance(data_dir, str) else None


def is_of_one_tracker(data_dir: Path) -> bool:
    """Return whether ``data_dir`` belongs to a single tracker, started with ``node``, that has a
    certificate or is running."""
    if Layout.load(data_dir) is not None:
        return False
    return Credentials.found(data_dir / DIRECTORY) is not None or bool(_address_of(data_dir))


def elsewhere(trackers: str | None) -> bool:
    """Return whether the selected cluster is not one that ``up`` started on this machine, so that
    its trackers must be asked. Addresses, an identity or the directory of one tracker select such a
    cluster."""
    if (data_dir := data_dir_meant(trackers)) is not None:
        return is_of_one_tracker(data_dir)
    settings = settings_given()
    return bool(trackers or settings.trackers or _joined_cluster(settings))
