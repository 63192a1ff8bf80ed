"""The command ``store``: what the agent of this host keeps. It works on the directory itself, with
and without a running agent."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from peer.cli.confirming import can_ask, confirm
from peer.cli.display import progress
from peer.fleet.agent_socket.connection import AgentFailed, LocalAgent
from peer.fleet.agent_socket.location import find_socket
from peer.fleet.cli.options import store_option
from peer.fleet.cli.store_reasons import explained_reasons, reasons_in
from peer.fleet.store.catalog import Snapshot
from peer.fleet.store.inventory import StoredContent
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.local.location import default_store, find_store
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.room import Stays
from peer.fleet.store.store import ContentStore
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, settings_given, trackers_option
from tracker_raft.cli.value_types import Parsed
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, Damaged, LocalError, NotFound
from tracker_raft.protocol.deletion_rules import Pressure, Reason, standing
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import duration, first_few, size
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.streams import as_text
from tracker_raft.support.values import hex_digits, size_of, text_of

ID_CHARS = 16
"""The number of digits of a content id that are printed. A prefix is enough to select a version."""
ID_CHARS_MIN = 8
BARE_BYTES_MIN = 1_000_000
"""The smallest ``gc --limit`` that needs no unit. A smaller number was probably not meant in
bytes."""
STAYING_SHOWN_MAX = 5
"""The most versions that ``gc`` lists under each reason for keeping them."""
REASONS = {
    Stays.PINNED: "pinned; see 'store unpin'",
    Stays.PLACED: "placed on this host; see 'unplace'",
    Stays.IN_USE: "being fetched or read; try again later",
    Stays.NEEDED: "needed by the cluster; 'drain' moves such copies to other hosts",
    Stays.UNASKED: "the trackers did not answer; 'store rm --yes' does without them",
    Stays.DAMAGED: "damaged, and kept for the repair",
    Stays.SHARED: "all files are shared with other versions that stay",
    Stays.FITS: "the store has room; a lower --limit removes more",
}

_Reasons = Mapping[bytes, Sequence[Reason]]
_Choice = Callable[[str, Sequence[StoredContent]], Sequence[StoredContent]]


class _Versions:
    """Maps stored contents to their names, versions and tags, using the store's bindings."""

    def __init__(self, store: ContentStore) -> None:
        bindings = Bindings(store.directory, store.disk)
        self._versions: dict[bytes, dict[str, None]] = {}
        self._present: dict[str, bytes] = {}
        for one in sorted(bindings.all(), key=lambda one: one.verified_s):
            content = one.record.content
            self._versions.setdefault(content, {})[one.record.versioned] = None
            if one.reference != one.record.versioned and bindings.is_here(content):
                self._present[one.reference] = content

    def versions(self, one: StoredContent) -> list[str]:
        """Return the versions that a stored content is published as, each as ``NAME@vN``."""
        return [*self._versions.get(one.content, ())]

    def current(self, one: StoredContent) -> list[str]:
        """Return the names and tags that now point to a stored content, as far as this host
        knows."""
        return sorted(text for text, content in self._present.items() if content == one.content)

    def shown(self, one: StoredContent) -> str:
        """Return the versions, names and tags to print for a stored content. Names and tags that
        have moved to another stored content are left out."""
        unknown = [name for name in one.names if name not in self._present]
        return " ".join(dict.fromkeys([*self.versions(one), *self.current(one), *unknown]))

    def named(self, text: str, among: Sequence[StoredContent]) -> list[StoredContent]:
        """Return the stored contents that the reference ``text`` selects.

        A known tag selects only its current content. Any other reference selects all that it means
        or has meant, the current one first. A name that was only fetched with a tag or version
        selects all of those.
        """
        now = self._present.get(text)
        if now is not None and "@" in text:
            return [one for one in among if one.content == now]

        def is_of_name(one: StoredContent) -> bool:
            names = [*one.names, *self.versions(one)]
            return any(text == name.partition("@")[0] for name in names)

        exact = [o for o in among if o.content == now or text in (*o.names, *self.versions(o))]
        found = exact or filter(is_of_name, among)
        return sorted(found, key=lambda o: (o.content == now, o.placed, o.used_s), reverse=True)


store_of_host_option = store_option(
    "the store of the agent that ran last, else the default of 'agent'"
)
contents_argument = click.argument("contents", metavar="NAME|ID...", nargs=-1, required=True)


@click.group(
    short_help="List, pin, remove and verify stored versions.",
    help="""\
    Show and change the store of this host, which 'p2p-cluster agent' fills. These commands work
    with or without a running agent.

    Select a version by NAME, NAME@TAG, NAME@vN, or the first 8 or more digits of its content id. A
    tag means the version that 'store ls' shows for it. If the store has several versions of NAME,
    'pin' takes the one that this host verified last, 'unpin' and 'verify' take all, and 'rm' needs
    a tag, a version or an id.

    'rm -rf' fails on a store, because its paths are read-only. 'p2p-cluster uninstall' removes it.

    \b
    Examples:
      p2p-cluster store ls
      p2p-cluster store pin models/a@stable
      p2p-cluster store gc --limit 100G
      p2p-cluster store verify
    """,
)
def store() -> None: ...


@store.command(short_help="List the stored versions.")
@store_of_host_option
@trackers_option
@json_option
def ls(store: Path | None, trackers: str | None, as_json: bool) -> None:
    """List the stored versions, most recently used first, with their reasons to stay. If no tracker
    answers, only the reasons of this host are shown."""
    opened = _open(store)
    stored, unfinished = opened.contents(), opened.unfinished()
    known, here = _Versions(opened), opened.snapshot()
    reasons = reasons_in(opened, trackers)
    if as_json:
        emit_json(
            {
                "directory": str(opened.directory),
                "used_bytes": opened.used_bytes(),
                "contents": [_json(one, known, here, reasons, whole=True) for one in stored]
                + [_json(one, known, here, reasons, whole=False) for one in unfinished],
            }
        )
        return
    now_s = time.time()
    rows = [_row(one, known, reasons, now_s, "") for one in stored]
    for one in unfinished:
        state = "incomplete damaged" if one.content in here.damaged else "incomplete"
        rows.append(
            _row(one, known, reasons, now_s, "base" if one.content in here.bases else state)
        )
    print_table(("content", "size", "used", "notes", "names"), rows)
    echo(f"{size(opened.used_bytes())} in {opened.directory}, equal files counted once")


def _json(
    one: StoredContent, known: _Versions, here: Snapshot, reasons: _Reasons, *, whole: bool
) -> dict[str, Any]:
    versions = {"versions": known.versions(one), "current": known.current(one)}
    versions["reasons"] = [*reasons.get(one.content, ())]
    damaged, base = one.content in here.damaged, one.content in here.bases
    return {**asdict(one), "complete": whole, "damaged": damaged, "base": base, **versions}


def _row(
    one: StoredContent, known: _Versions, reasons: _Reasons, now_s: float, state: str
) -> tuple[str, ...]:
    marks = [state, *reasons.get(one.content, ())]
    return (
        one.content.hex()[:ID_CHARS],
        size(one.size),
        f"{duration(max(now_s - one.used_s, 0))} ago",
        " ".join(filter(None, marks)),
        known.shown(one),
    )


@store.command(short_help="Protect versions from eviction.")
@contents_argument
@store_of_host_option
@json_option
def pin(contents: tuple[str, ...], store: Path | None, as_json: bool) -> None:
    """Keep these versions until 'unpin', even if the store needs the room. If the store has
    several versions of NAME, this pins the current one."""
    _each(contents, store, as_json, ContentStore.pin, "pinned", _present)


@store.command(short_help="Allow the eviction of pinned versions.")
@contents_argument
@store_of_host_option
@json_option
def unpin(contents: tuple[str, ...], store: Path | None, as_json: bool) -> None:
    """Undo 'pin'. The versions stay until the store needs their space."""
    opened = _each(contents, store, as_json, ContentStore.unpin, "unpinned", _all)
    for one in (one for one in opened.contents() if one.pinned):
        for text in sorted(set(one.names).intersection(contents)):
            short = one.content.hex()[:ID_CHARS]
            echo(f"an older version of {text} stays pinned; run 'store unpin {short}'", err=True)


@store.command(short_help="Remove versions from the store.")
@contents_argument
@click.option("--yes", "-y", is_flag=True, help="Do not ask, even if this is the last copy.")
@store_of_host_option
@trackers_option
@json_option
def rm(
    contents: tuple[str, ...], yes: bool, store: Path | None, trackers: str | None, as_json: bool
) -> None:
    """Remove these versions, unless a program is reading them. Files that other versions share
    stay. The path of a placed version is broken until the agent has fetched it again.

    The command asks you first if this host has the last copy of a version, if the cluster counts on
    its copy, or if the trackers do not answer. Without a terminal, it then removes nothing and
    exits with 1.
    """
    # Imported here: it loads what the other commands of the store do not need.
    from peer.fleet.cli.last_copies import warnings_for
    from peer.fleet.store.local.holder import holders_of

    def check(directory: Path, chosen: set[bytes]) -> None:
        if not yes and holders_of(directory):  # otherwise no cluster has heard of these copies
            _confirm(warnings_for([directory], lambda: cluster_meant(trackers), chosen), as_json)

    _each(contents, store, as_json, ContentStore.remove, "removed", _only, check)


def _confirm(warnings: Sequence[str], as_json: bool) -> None:
    """Raise :class:`LocalError` unless the user accepts the ``warnings``, or there are none."""
    if not warnings:
        return
    if as_json or not can_ask():
        raise LocalError(f"{'; '.join(warnings)}. Nothing was removed; to remove anyway, add --yes")
    confirm("Remove anyway?", *(f"warning: {one}" for one in warnings))


def _gc_limit(value: str) -> int:
    """Parse ``gc --limit``, refusing a small number without a unit. A plain 1 is allowed, because
    scripts use it to empty a store."""
    limit, text = size_of(value), text_of(value)
    if limit < BARE_BYTES_MIN and text[-1].isdigit() and text != "1":
        raise BadRequest(
            f"{text} has no unit, and {size(limit)} would empty the store; nothing was removed. "
            f"Write {text}G, or {text}B if you mean bytes"
        )
    return limit


@store.command(short_help="Free space.")
@click.option(
    "--limit",
    type=Parsed("size", _gc_limit),
    metavar="SIZE",
    help="Also evict versions, last copies last, until the store holds at most SIZE: 100G. "
    "A number below a million needs a unit; 1 or 1B evicts as much as possible.",
)
@store_of_host_option
@trackers_option
@json_option
def gc(limit: int | None, store: Path | None, trackers: str | None, as_json: bool) -> None:
    """Remove abandoned fetches and the bases of pushes, and with --limit also evict versions.

    Versions that are pinned, placed on this host or in use always stay. So do the copies that the
    cluster needs, such as the last copy of a tagged version. If the trackers do not answer, all
    copies stay. The command says why each version stays. It exits with 1 if more than SIZE must
    stay.
    """
    # Imported here: it loads what the other commands of the store do not need.
    from peer.fleet.agent.guard import TrackerGuard
    from peer.fleet.store.founding import tie_to_founding
    from peer.fleet.store.local.holder import holders_of

    opened = _open(store)
    with ExitStack() as ends:
        if limit is not None and opened.used_bytes() > limit and holders_of(opened.directory):
            client = ends.enter_context(TrackerClient(settings=cluster_meant(trackers)))
            tie_to_founding(opened.directory, client)
            opened.guard_by(TrackerGuard(opened.directory, client))
        known, before = _Versions(opened), opened.contents()
        freed, staying, excess = opened.collect(limit)
    evicted = [one for one in before if one.content not in staying]
    if evicted:
        shown = [known.shown(one) or one.content.hex()[:ID_CHARS] for one in evicted]
        count = "1 version" if len(evicted) == 1 else f"{len(evicted)} versions"
        echo(f"evicted {count}: {first_few(shown)}", err=True)
    reasons = reasons_in(opened, trackers, ask=Stays.UNASKED not in staying.values())
    if as_json:
        emit_json(
            {
                "freed_bytes": freed,
                "used_bytes": opened.used_bytes(),
                "staying": {content.hex(): why.value for content, why in staying.items()},
                "reasons": {content.hex(): why for content, why in reasons.items()},
            }
        )
    else:
        echo(f"freed {size(freed)}; {size(opened.used_bytes())} remain in {opened.directory}")
        _show_staying(opened, staying, reasons)
    if excess is not None:
        raise excess


def _show_staying(opened: ContentStore, staying: Mapping[bytes, Stays], reasons: _Reasons) -> None:
    known = _Versions(opened)
    listed = sorted([*opened.contents(), *opened.unfinished()], key=lambda one: -one.size)
    needed = (one for one, why in reasons.items() if standing(why, Pressure.ROOM))
    staying = {**staying, **{one: Stays.NEEDED for one in needed if staying.get(one) is Stays.FITS}}
    for why, reason in REASONS.items():
        if these := [one for one in listed if staying.get(one.content) is why]:
            stay = "1 version stays" if len(these) == 1 else f"{len(these)} versions stay"
            echo(f"{stay}: {reason}")
            for one in these[:STAYING_SHOWN_MAX]:
                row = f"  {one.content.hex()[:ID_CHARS]}  {size(one.size)}  {known.shown(one)}"
                words = " ".join(reasons.get(one.content, ()))
                echo(f"{row}  ({words})" if words else row)
            if len(these) > STAYING_SHOWN_MAX:
                echo(f"  and {len(these) - STAYING_SHOWN_MAX} more")
    for line in explained_reasons(reasons.values()):
        echo(line)


@store.command(short_help="Check stored files against their hashes.")
@click.argument("contents", metavar="[NAME|ID...]", nargs=-1)
@store_of_host_option
@json_option
def verify(contents: tuple[str, ...], store: Path | None, as_json: bool) -> None:
    """Hash all files of these versions, or of the whole store, and set damaged files aside.

    The agent, or the next fetch, then downloads only the wrong pieces. The command also restores
    paths in which files were replaced, removed or added. It exits with 1 if it found damage.
    """
    opened = _open(store)
    chosen, unrepaired = opened.contents(), () if contents else opened.snapshot().damaged
    if contents:
        chosen = _chosen(chosen, _Versions(opened), contents, _all)
    else:
        for waiting in sorted(unrepaired):
            echo(f"{waiting.hex()[:ID_CHARS]} is damaged and awaits its repair", err=True)
    done, total = 0, sum(one.size for one in chosen)
    damaged, mended = dict[str, list[str]](), dict[str, list[str]]()
    paths, failures = VersionPaths(opened), list[str]()
    with stopped_by_signals(), progress("verifying", quiet=as_json) as update:

        def read(count: int) -> None:
            nonlocal done
            done += count
            update(done, total, "")

        for one in chosen:
            try:
                if found := opened.verify(one.content, progress=read):
                    damaged[one.content.hex()] = found
                elif differences := paths.verify(one.content):
                    mended[one.content.hex()] = [str(each) for each in differences]
            except NotFound:
                continue  # it has left, or shares a file that was damaged
            except LocalError as error:
                failures.append(f"{one.content.hex()[:ID_CHARS]}: {error}")
    if as_json:
        found_json = {"damaged": damaged, "mended": mended, "failures": failures}
        emit_json({"contents": len(chosen), "bytes": total, **found_json})
    for content, files in damaged.items():
        for path in files:
            echo(f"{content[:ID_CHARS]}: {path or 'its file'} was damaged and set aside", err=True)
    for content, lines in mended.items():
        for line in lines:
            echo(f"{content[:ID_CHARS]}: in its path, {line}; the path was repaired", err=True)
    for line in failures:
        echo(line, err=True)
    if damaged:
        raise Damaged(
            f"damaged versions: {len(damaged)} of {len(chosen)}. The agent or the next 'get' "
            f"fetches the wrong pieces again"
        )
    if failures:
        raise LocalError(
            f"could not verify or repair {len(failures)} of {len(chosen)} versions; correct the "
            f"causes above and verify again"
        )
    if mended:
        raise Damaged(
            f"changed paths: {len(mended)} of {len(chosen)}. They are repaired now; check which "
            f"program writes to them"
        )
    if left := opened.snapshot().damaged & {*unrepaired}:
        raise Damaged(
            f"damaged versions that await their repair: {len(left)}. If no other host has them, "
            f"run 'p2p-cluster push PATH --name NAME@vN', or 'p2p-cluster store rm ID'"
        )
    if not as_json:
        plural = "" if len(chosen) == 1 else "s"
        echo(f"{len(chosen)} version{plural}, {size(total)}: all files are intact")


def _open(store: Path | None) -> ContentStore:
    """Open the given store, or else this host's. Raise :class:`LocalError` if it does not exist, so
    that a mistyped directory is not created."""
    directory = store or _of_the_agent() or find_store(settings_given().agent) or default_store()
    if not StoreLayout(directory).exists():
        raise LocalError(f"there is no store in {directory}; 'p2p-cluster agent' creates one")
    return ContentStore(directory)


def _of_the_agent() -> Path | None:
    """Return the store directory of this user's running agent, or None if no agent runs."""
    if (place := find_socket(settings_given().agent)) is None:
        return None
    try:
        found = LocalAgent(place).about().get("store")
    except AgentFailed as error:
        raise LocalError(
            f"the agent of this machine does not say where its store is ({error}); nothing was "
            f"done. Name the directory with --store"
        ) from None
    return Path(found) if isinstance(found, str) else None


def _each(
    texts: Sequence[str],
    store: Path | None,
    as_json: bool,
    change: Callable[[ContentStore, bytes], None],
    done: str,
    choose: _Choice,
    check: Callable[[Path, set[bytes]], None] | None = None,
) -> ContentStore:
    opened = _open(store)
    known = _Versions(opened)
    chosen = _chosen([*opened.contents(), *opened.unfinished()], known, texts, choose)
    if check is not None:
        check(opened.directory, {one.content for one in chosen})
    for one in chosen:
        change(opened, one.content)
        if not as_json:
            echo(f"{done} {one.content.hex()[:ID_CHARS]}  {known.shown(one)}")
    if as_json:
        emit_json([one.content for one in chosen])
    return opened


def _all(text: str, found: Sequence[StoredContent]) -> Sequence[StoredContent]:
    return found


def _present(text: str, found: Sequence[StoredContent]) -> Sequence[StoredContent]:
    return found[:1]


def _only(text: str, found: Sequence[StoredContent]) -> Sequence[StoredContent]:
    if len(found) > 1:
        ids = ", ".join(one.content.hex()[:ID_CHARS] for one in found)
        raise BadRequest(f"{text!a} matches {len(found)} stored versions; name one of {ids}")
    return found


def _chosen(
    contents: Sequence[StoredContent], known: _Versions, texts: Sequence[str], choose: _Choice
) -> list[StoredContent]:
    """Return the contents that the names or ids in ``texts`` select. ``choose`` picks among
    contents that had the same name. Raises :class:`NotFound` or :class:`BadRequest` before anything
    is changed."""
    chosen = dict[bytes, StoredContent]()
    for text in map(as_text, texts):
        if named := known.named(text, contents):
            found = choose(text, named)
        elif len(digits := hex_digits(text) or "") >= ID_CHARS_MIN:
            starting = [one for one in contents if one.content.hex().startswith(digits)]
            found = _only(text, starting)
        else:
            found = []
        if not found:
            raise NotFound(f"{text!a} is not in the store; nothing was done. See 'store ls'")
        chosen.update((one.content, one) for one in found)
    return list(chosen.values())
