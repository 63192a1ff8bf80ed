"""The command ``push``: publish a release, and leave once agents hold it."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from peer.cli.checks import check_path_names_it, check_shared_name, checked
from peer.cli.display import JSON_INTERVAL_S, LINE_INTERVAL_S, Update, progress
from peer.cli.dropped_versions import announcing_dropped
from peer.cli.options import make_peer, peer_options
from peer.cli.publishing import meta_option, print_dry_run, selection_options
from peer.files.source.selection import Selection
from peer.fleet.pushing import NotRolledOut, Push, Pushed, PushRequest
from peer.fleet.pushing.decisions import described
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import COPIES, COPIES_MAX, default_name, path_of
from peer.peer import Peer
from tracker_raft.cli.common import emit_json, given_path, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import VersionNumber, time_option
from tracker_raft.errors import BadRequest
from tracker_raft.fleet.cli.placements import on_option
from tracker_raft.fleet.cli.rollout import (
    headline,
    interrupted,
    naming_stragglers,
    rollout_json,
    warn_of_uncounted,
)
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.results import Rollout, RolloutHost, Undone
from tracker_raft.fleet.client.rollout_wait import Wait
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.protocol.fields import check_tag
from tracker_raft.protocol.meta import Metadata
from tracker_raft.protocol.retention import OWN_KEPT_MAX
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.printing import echo, echo_lines
from tracker_raft.support.output.units import size
from tracker_raft.support.system import outputs
from tracker_raft.support.system.stopping import stopped_by_signals

SILENT_S = 10.0
"""After this time, the progress line explains the wait for a host that has not begun."""


@click.command(
    short_help="Publish a file or directory, and store it on agents.",
    help="""\
    Send PATH to agents, and publish it as the newest version of NAME.

    Use 'push' for releases, and whenever the files must outlast this machine. Use 'share' to hand
    files over without agents, and 'publish' if they are already at a URL.

    The version and its tags appear in one step, once the copies are verified and synced. A failed
    push publishes nothing; repeat it to resume. By default two other hosts keep a copy, and the
    cluster replaces lost copies. Without other hosts, this machine's agent keeps the only copy.

    With '--wait', a failed rollout gives exit status 1, and the version stays published.
    '--undo-on-failure' first takes the hosts back to the last good version, if the release of
    this push has halted or, without '--at-once', failed on a host. It never undoes a release that
    only takes too long. With '--base', it also finishes the undo of an earlier push that had this
    option, if that is the only other change since the last good version.

    \b
    Examples:
      p2p-cluster push model.bin --name models/a
      p2p-cluster push ./weights --name models/a --tag stable --copies 3 --on disk=big
      p2p-cluster push ./weights --name models/a --tag stable --wait --undo-on-failure
      p2p-cluster push ./checkpoint --name models/a --meta step=120 --meta loss=0.31
      p2p-cluster push ./today --base data/events@latest --tag latest
      p2p-cluster push old.bin --name models/a@v1
    """,
)
@click.argument("path", type=given_path, required=False)
@click.option(
    "--name",
    metavar="NAME",
    callback=checked(check_shared_name),
    help="Name to publish. Default: the last part of PATH. NAME@vN restores the copies of that "
    "version, if PATH has the same files.",
)
@click.option(
    "--tag",
    "tags",
    multiple=True,
    metavar="TAG",
    callback=checked(lambda tags: [*map(check_tag, tags)]),
    help="Move this tag once the copies exist. Repeatable.",
)
@meta_option
@click.option(
    "--base", metavar="NAME@TAG", help="Add PATH's files to this version, without fetching it."
)
@click.option(
    "--remove",
    multiple=True,
    metavar="PATTERN",
    help="With --base: drop its matching files; PATH may then be left out. Repeatable.",
)
@click.option(
    "--replace", is_flag=True, help="With --base: drop the files of its tags that the base lacks."
)
@click.option(
    "--expect",
    type=VersionNumber(),
    metavar="N",
    help="Fail unless the first tag, or else the name, is at version N; 0: at none.",
)
@click.option(
    "--copies",
    type=click.IntRange(1, COPIES_MAX),
    metavar="K",
    help="Keep exactly K copies; fail if fewer agents run. Default: 2, or more if --base has.",
)
@click.option(
    "--keep",
    type=click.IntRange(0, OWN_KEPT_MAX),
    metavar="N",
    help="Once this is published, keep the name's newest N versions; 0: as the cluster does.",
)
@on_option("Only hosts with all these labels. Repeatable. Default: any host.")
@click.option(
    "--wait", "waits", is_flag=True, help="Also wait until the hosts of its placements run it."
)
@click.option(
    "--undo-on-failure", is_flag=True, help="With --wait: go back if this push's release fails."
)
@time_option(
    "--timeout",
    "Fail after this long in total, including hashing and --wait: 90s, 15m, 2h. Default: no limit.",
)
@click.option(
    "--follow-links", is_flag=True, help="Push the targets of symlinks, not the symlinks."
)
@click.option("--rehash", is_flag=True, help="Hash every file again, ignoring the hash cache.")
@selection_options
@click.option(
    "--allow-empty",
    is_flag=True,
    help="Let a directory without files replace a version that has some.",
)
@click.option(
    "--anew", is_flag=True, help="Treat this as a new push, not as a retry of an older one."
)
@click.option(
    "--ask-hosts",
    is_flag=True,
    help="Push even if the hosts are expected to refuse your key.",
)
@peer_options
@trackers_option
@json_option
def push(
    path: Path | None,
    base: str | None,
    remove: tuple[str, ...],
    replace: bool,
    expect: int | None,
    name: str | None,
    tags: tuple[str, ...],
    meta: Metadata,
    copies: int | None,
    on: str,
    waits: bool,
    undo_on_failure: bool,
    keep: int | None,
    timeout_s: float | None,
    follow_links: bool,
    rehash: bool,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    dry_run: bool,
    allow_empty: bool,
    anew: bool,
    ask_hosts: bool,
    trackers: str | None,
    as_json: bool,
    **settings: Any,
) -> None:
    if path is not None:
        check_path_names_it(path, name or base)
    elif not remove or dry_run:
        raise click.UsageError("Missing argument 'PATH'.")
    try:
        name = name or default_name(path, base)
        how = follow_links, rehash, Selection(include, exclude), allow_empty, anew, ask_hosts
        ending = waits, meta, undo_on_failure, keep
        request = PushRequest(
            path_of(path, base),
            name,
            tags,
            copies,
            on or None,
            *how,
            *ending,
            base=base,
            remove=remove,
            expect=expect,
            replace=replace,
        )
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if dry_run and path is not None:
        print_dry_run(path, follow_links, request.selection, as_json)
        return
    agent = cluster_meant(trackers).agent
    outputs.fail_at_the_end()  # a full log must not keep a broken release from being undone
    with (
        stopped_by_signals(),
        make_peer(Peer, trackers, **settings) as peer,
        closing(Push(PushingPeer(peer, peer.client), request, agent, timeout_s)) as job,
    ):
        try:
            with announcing_dropped(peer.client, name), ExitStack() as ends:
                display = _Display(ends, path or Path(name), as_json)
                pushed = job.run(display.hashed, display.copies)
        except KeyboardInterrupt:
            echo("interrupted; repeat the push to continue", err=True)
            raise
        if pushed.failed:
            echo(f"warning: other hosts replaced {described(pushed.failed)}", err=True)
        if pushed.warning:
            echo(f"warning: {pushed.warning}", err=True)
        if not as_json:
            echo_lines(lines(pushed))
        elif not waits:
            emit_json(_as_json(pushed))
        if copies is None and (few := too_few_hosts(pushed)):
            echo(f"warning: {few}", err=True)
        if pushed.advice:
            echo(f"note: {pushed.advice}", err=True)
        if waits:
            _wait(job, pushed, as_json, undoes=undo_on_failure)


def _wait(job: Push, pushed: Pushed, as_json: bool, *, undoes: bool) -> None:
    """Wait for the rollouts of a push, showing their progress. Print the result however the wait
    ends, because the version stays published."""
    undone: list[Undone] = []
    way_back: tuple[Rollout, ...] = ()
    is_restored, first, has_succeeded = False, pushed.version, False

    def on_undone(done: Undone) -> None:
        undone.append(done)
        if as_json:
            emit_json({"event": "undone", **asdict(done)})
        else:
            echo(f"v{done.before} has failed; {done.name} goes back to v{done.restored}", err=True)

    try:
        with _rollout_display(pushed, as_json) as show:
            name_late = naming_stragglers()
            pushed = job.wait(pushed, lambda found: (show(found), name_late(found)), on_undone)
        has_succeeded = True
    except NotRolledOut as error:
        pushed, way_back, is_restored = error.pushed, error.way_back, error.is_restored
        raise
    except KeyboardInterrupt:
        echo(interrupted(job.moved), err=True)
        if undoes and not undone:
            for name in job.moved:
                words = "rollout", name, "--undo", "--version", str(pushed.record.version)
                advice = f"If it halts, run {quoted_command(*words)}"
                echo(f"{name} will not be undone automatically. {advice}", err=True)
        raise
    finally:
        if as_json:
            awaited = None if has_succeeded else pushed.version  # a later one may have its change
            waits = (Wait(one, 0, version=awaited) for one in pushed.rollouts)
            undo = {"undone": [*map(asdict, undone)], "restored": is_restored} if undoes else {}
            emit_json({**_as_json(pushed), "rollouts": [*map(rollout_json, waits)], **undo})
        else:
            if pushed.version != first:  # the job has taken a failed job's change out
                echo_lines(lines(pushed))
            echo_lines(map(headline, (*pushed.rollouts, *way_back)))
            echo_lines(_later_versions(pushed) if has_succeeded else ())
        for one in pushed.rollouts:
            warn_of_uncounted(one)


def _later_versions(pushed: Pushed) -> Iterator[str]:
    for one in pushed.rollouts:
        if one.file is not None and one.file.version != pushed.version:
            yield f"v{one.file.version} of {one.name} has the changes of this push"


@contextmanager
def _rollout_display(pushed: Pushed, as_json: bool) -> Iterator[Callable[[Rollout], None]]:
    """Yield a callback that shows the progress of rollouts: one bar for all placements on a
    terminal, and otherwise lines."""
    if as_json or not sys.stderr.isatty():
        yield _rollout_progress(as_json)
        return
    latest: dict[str, Rollout] = {}
    with progress(f"rollout {pushed.record.versioned}") as update:

        def show(found: Rollout) -> None:
            latest[found.name] = found
            update(*rollout_share([*latest.values()]))

        yield show


def rollout_share(rollouts: Iterable[Rollout]) -> tuple[int, int, str]:
    """Return the finished work, the total work and a note, for the progress bar of ``rollouts``. A
    host's switch counts as much as its fetch."""
    hosts = [host for one in rollouts for host in one.awaited]
    done = sum(host.state is RolloutState.HAS for host in hosts)
    fetched = sum(host.percent for host in hosts if host.state is not RolloutState.HAS)
    return 200 * done + fetched, 200 * len(hosts), f"{done} of {len(hosts)} hosts done"


def _rollout_progress(as_json: bool) -> Callable[[Rollout], None]:
    """Return a callback that prints a line when a rollout's counts of hosts change, at most every
    few seconds."""
    shown, shown_s = "", time.monotonic()

    def show(found: Rollout) -> None:
        nonlocal shown, shown_s
        if headline(found) == shown or time.monotonic() - shown_s < LINE_INTERVAL_S:
            return
        shown, shown_s = headline(found), time.monotonic()
        if as_json:
            emit_json({"event": "rollout", **asdict(found)})
        else:
            echo(shown, err=True)

    return show


class _Display:
    """Shows the progress of a push: first the hashing, then the copying. Closing ``ends`` removes
    the bar."""

    def __init__(self, ends: ExitStack, path: Path, as_json: bool) -> None:
        self._ends = ends
        self._as_json = as_json
        self._hashing = ends.enter_context(progress(f"hashing {path}", quiet=as_json))
        self._copying: Update | None = None
        self._explain_at_s = 0.0
        self._shown_s = time.monotonic()

    def hashed(self, done: int, total: int) -> None:
        self._hashing(done, total, "" if done < total else "publishing")

    def copies(self, found: VersionCopies) -> None:
        if self._copying is None:
            self._ends.close()
            bar = progress(f"pushing {found.file.name}", quiet=self._as_json)
            self._copying = self._ends.enter_context(bar)
            self._explain_at_s = time.monotonic() + SILENT_S
        going = [one for one in found.hosts if one.state is not RolloutState.FAILED]
        total = found.file.size * found.wanted
        done = min(found.file.size * sum(one.percent for one in going) // 100, total)
        lacking = [one for one in found.hosts if one.state is not RolloutState.HAS]
        note = f"{found.held} of {found.wanted} copies"
        is_silent = any(one.state is RolloutState.WAITING for one in lacking)
        if is_silent and time.monotonic() > self._explain_at_s:
            note += "; a dead host is replaced within a minute"
        self._copying(done, total, f"{note} ({described(lacking[:3])})" if lacking else note)
        if self._as_json and time.monotonic() - self._shown_s >= JSON_INTERVAL_S:
            self._shown_s = time.monotonic()
            counts = {"held": found.held, "wanted": found.wanted}
            hosts = [*map(asdict, found.hosts)]
            moment = {"bytes_done": done, "bytes_total": total, **counts, "hosts": hosts}
            emit_json({"event": "progress", **moment})


def _as_json(pushed: Pushed) -> dict[str, Any]:
    return {
        "event": "pushed",
        **pushed.record.to_dict(),
        "copies": len(pushed.holders),
        "holders": [*map(asdict, pushed.holders)],
        "failed": [*map(asdict, pushed.failed)],
        "local": pushed.is_local,
        "tag": pushed.tag,
        "before": pushed.before,
        "moved": dict(pushed.tags),
        "sent": pushed.bytes_sent,
        "advice": pushed.advice,
        "unchecked": [one.peer for one in pushed.unchecked],
        "inherited": pushed.inherited,
        "left_out": pushed.left_out,
    }


def lines(pushed: Pushed) -> Iterator[str]:
    record, count = pushed.record, len(pushed.holders)
    copies = "1 copy" if count == 1 else f"{count} copies"
    where = "with the agent of this machine" if pushed.is_local else f"on {_hosts(pushed.holders)}"
    state = "synced" if pushed.unchecked else "verified and synced"
    yield f"{record.versioned}, {size(record.size)}: {copies} {where}, {state}"
    if pushed.unchecked:
        yield (
            f"files that were on {_hosts(pushed.unchecked)} already may not have been hashed "
            f"again; upgrade the agents there"
        )
    if pushed.inherited:
        files = "1 file was" if pushed.inherited == 1 else f"{pushed.inherited:,} files were"
        yield f"{files} inherited from the base, and not hashed again; 'store verify' does that"
    if 0 < pushed.bytes_sent < record.size:
        together = ", for all copies together" if len(pushed.holders) > 1 else ""
        yield f"only {size(pushed.bytes_sent)} of it had to be sent{together}"
    for tag, version in pushed.tags:
        if version in (0, record.version):
            yield f"{record.name}@{tag} is v{record.version}"
        else:
            yield f"{record.name}@{tag} is v{record.version} (was v{version})"


def too_few_hosts(pushed: Pushed) -> str:
    """Return a warning if the push made fewer copies than the default, else the empty string."""
    if len(pushed.holders) >= COPIES:
        return ""
    there = "no other host" if pushed.is_local else "only one other host"
    return f"{there} can keep a copy; agents that start later get one, up to {COPIES}"


def _hosts(hosts: tuple[RolloutHost, ...]) -> str:
    """Return the hosts' names, separated by commas. Several agents of one host appear by their peer
    ids, which begin with its name."""
    names = [one.host for one in hosts]
    return ", ".join(sorted(one.peer if names.count(one.host) > 1 else one.host for one in hosts))
