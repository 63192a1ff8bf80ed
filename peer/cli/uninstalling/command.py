"""``p2p-cluster uninstall``: removes what this user has on this machine."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from peer.cli.confirming import can_ask, confirm
from tracker_raft.cli.common import APP, emit_json, given_path, json_option
from tracker_raft.cli.selection import (
    cluster_meant,
    data_dir_given,
    settings_given,
    trackers_option,
)
from tracker_raft.errors import LocalError
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import size
from tracker_raft.support.system.native import shell
from tracker_raft.support.system.own_files import is_own_directory, user_name
from tracker_raft.support.system.user_dirs import (
    user_cache,
    user_config,
    user_data,
    user_runtime,
    user_state,
)

if TYPE_CHECKING:
    from peer.cli.uninstalling.remains import Remain
    from peer.cli.uninstalling.survey import Survey


@click.command(
    short_help="Remove this user's data, keys and settings from this machine.",
    help="""\
    List everything that p2p-cluster keeps on this machine for this user, ask, and remove it: the
    identity, settings, state, caches, logs, Tab completion, and the clusters of 'up', whose
    trackers are stopped first.

    Your own files stay, and so do the files that 'get' wrote. The command ends with a list of what
    it leaves, such as the program itself. Exit status 1: you declined, or something could not be
    removed.

    In a fleet, the command also stops the agent, and removes its stores, their paths, and the hard
    links of 'hf-cache'.

    \b
    Examples:
      p2p-cluster uninstall --dry-run
      p2p-cluster uninstall
      p2p-cluster uninstall --yes --data-dir ./old-trackers
    """,
)
@click.option("--yes", "-y", is_flag=True, help="Do not ask. Required without a terminal.")
@click.option("--dry-run", is_flag=True, help="Only list; stop and remove nothing.")
@click.option(
    "--store",
    "stores",
    type=given_path,
    multiple=True,
    metavar="DIR",
    help="Also remove this store, if the list lacks it. Repeatable.",
)
@trackers_option
@json_option
def uninstall(
    yes: bool,
    dry_run: bool,
    stores: tuple[Path, ...],
    trackers: str | None,
    as_json: bool,
) -> None:
    # Imported here: '--help' imports every command.
    from peer.cli.uninstalling import remains
    from peer.cli.uninstalling.survey import survey
    from peer.fleet.cli import store_layouts
    from peer.fleet.cli.last_copies import warnings_for

    for store in stores:
        if store.exists() and not is_own_directory(status := store.stat()):
            owner = user_name(status.st_uid)
            raise LocalError(f"{store} belongs to user {owner}; run this as that user")
        if not (store_layouts.is_store(store) or store_layouts.store(store).trees):
            raise click.BadParameter(f"there is no store in {store}", param_hint="--store")
    data_dir, agent, identity = data_dir_given(), None, None
    with suppress(click.UsageError):  # a broken p2p.toml can be removed too
        agent, identity = settings_given().agent, settings_given().identity
    found = survey(agent, stores, [data_dir] if data_dir else [])
    counted = set[tuple[int, int]]()
    sizes = [one.measure(counted) for one in found.items]
    warnings = [*_warnings(found), *warnings_for(found.stores, lambda: cluster_meant(trackers))]
    running = [("agent", one.pid, one.store) for one in found.agents]
    running += [("tracker", pid, place) for place, pids in found.clusters.items() for pid in pids]
    result: dict[str, Any] = {
        "items": [
            {"kind": one.kind, "path": one.path, "bytes": count}
            for one, count in zip(found.items, sizes, strict=True)
        ],
        "processes": [{"kind": kind, "pid": pid, "path": place} for kind, pid, place in running],
        "warnings": warnings,
    }
    asks = bool(found.items) and not (yes or dry_run)
    if not as_json and found.items:
        rows = [(one["kind"], size(one["bytes"]), one["path"]) for one in result["items"]]
        rows += [(f"running {kind}", f"pid {pid}", place) for kind, pid, place in running]
        print_table(("what", "size", "path"), rows)
    for warning in () if as_json else warnings:
        echo(f"warning: {warning}", err=True)
    if not dry_run:
        _require_no_service(found)
    if asks:
        _confirm(as_json)
    left = {} if dry_run else _remove(found, lambda: survey(agent, stores, [*found.clusters]))
    staying = [*found.remains, *remains.named_by_user(identity)]
    staying += [] if dry_run or left else _foreign(found)
    staying += remains.of_machine()
    if as_json:
        result["removed"] = not (dry_run or left)
        result["failed"] = [{"path": path, "reason": why} for path, why in left.items()]
        emit_json({**result, "staying": [asdict(one) for one in staying]})
    else:
        _conclude(size(sum(sizes)) if found.items else None, dry_run, left, staying)
    if left:
        raise LocalError(
            f"some files could not be removed; correct the causes above and run '{APP} uninstall' "
            f"again"
        )


def _warnings(found: Survey) -> Iterator[str]:
    for place in found.clusters:
        yield (
            f"{place} holds the data and keys of trackers: that cluster loses all its names, tags "
            f"and users. To keep them, first run: {APP} backup FILE --data-dir "
            f"{shell.quote(str(place))}"
        )
    for item in found.items:
        if item.kind == "identity" and any(map(Path.is_dir, item.trees)):
            yield (
                "the private key of this user's identity cannot be recovered. You will need a new "
                "join token, and a new key cannot sign as the old one did"
            )
    for agent in found.agents:
        if agent.unit is not None:
            yield f"systemd runs the agent; first run: {agent.unit.command('disable --now')}"


def _require_no_service(found: Survey) -> None:
    for agent in found.agents:
        if agent.unit is not None:
            raise LocalError(
                f"systemd would restart the agent (pid {agent.pid}); nothing was removed. First "
                f"run: {agent.unit.command('disable --now')}"
            )


def _confirm(as_json: bool) -> None:
    if as_json or not can_ask():
        why = "--json does not ask" if as_json else "there is no terminal to ask on"
        raise LocalError(f"nothing was removed, because {why}; add --yes, or --dry-run to list")
    confirm("Stop and remove all of this?")


def _remove(found: Survey, look_again: Callable[[], Survey]) -> dict[Path, str]:
    """Stop the agents and trackers, and remove their files. Return each path that could not be
    removed, with the reason."""
    from tracker_raft.cluster.local import Cluster

    for agent in found.agents:  # before the trackers, so that it can end its lease
        agent.stop()
    for place in found.clusters:
        Cluster.attach(place).down()
    # The processes have written files since the list was made.
    now, left = look_again(), dict[Path, str]()
    if now.agents or not {*now.stores, *now.clusters} <= {*found.stores, *found.clusters}:
        raise LocalError(
            f"a program of {APP} has started meanwhile; nothing was removed. Stop what starts it, "
            f"and run '{APP} uninstall' again"
        )
    for item in now.data:
        left |= item.remove()
    for item in () if left else now.records:
        left |= item.remove()
    for place in (*_user_directories(), *user_runtime()):
        with suppress(OSError):
            place.rmdir()
    return left


def _user_directories() -> list[Path]:
    return [*filter(None, (user_cache(), user_config(), user_data(), user_state()))]


def _foreign(found: Survey) -> Iterator[Remain]:
    """Yield the directories that stay because they also hold files that this program did not
    create."""
    from peer.cli.uninstalling.items import entries
    from peer.cli.uninstalling.remains import Remain

    chosen = [one.path for one in found.data if one.kind in ("store", "paths", "trackers")]
    for place in dict.fromkeys([*chosen, *_user_directories()]):
        if entries(place):
            what = f"{place}, which holds files that {APP} does not know"
            yield Remain(what, shell.listing(str(place)))


def _conclude(
    total: str | None, dry_run: bool, left: dict[Path, str], staying: list[Remain]
) -> None:
    for path, why in left.items():
        echo(f"not removed: {path}: {why}", err=True)
    if total is None:
        echo("nothing to remove")
    elif dry_run:
        echo(f"this would remove {total}; nothing was removed (--dry-run)")
    elif not left:
        echo(f"removed {total}")
    echo("This stays:")
    for one in staying:
        echo(f"  {one.what}")
        echo(f"      {one.command}")
