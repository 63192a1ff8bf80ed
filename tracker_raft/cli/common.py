"""Shared by all commands: exit status, JSON output, and checks of arguments.

Exit status: 0 done; 1 failed, with one line on stderr (``error: ...``, or JSON with ``--json``); 2
usage error; 130 interrupted by Ctrl-C before it was done. Commands that run until Ctrl-C (``up``,
``node``, ``watch``, ``logs -f``, ``share``, ``follow``, ``get --seed`` once it serves) then end
with 0, also on SIGTERM or when the terminal closes. A tracker that was removed from its cluster
ends with 3, and so does a service of systemd whose key was revoked. Only defects of the program
show a traceback; ``P2P_TRACEBACK=1`` shows it for all errors.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable
from pathlib import Path, PurePath
from typing import TYPE_CHECKING, Any

import click

from tracker_raft.config import ID_RULE, NODE_ID, Address
from tracker_raft.errors import (
    BadRequest,
    Forbidden,
    LocalError,
    NoLeader,
    NotFound,
    NoTracker,
    OtherFounding,
    P2PError,
    Removed,
)
from tracker_raft.protocol.fields import NAME_BYTES_MAX
from tracker_raft.protocol.plain_words import reworded
from tracker_raft.protocol.revocation import is_revocation
from tracker_raft.support.checks import check_text
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.printing import (
    echo,
    echo_json,
    echo_json_list,
    print_traceback,
    set_up,
    with_typed_options,
)
from tracker_raft.support.system.native import paths, processes, shell
from tracker_raft.support.system.outputs import deliver_results, raise_if_undelivered
from tracker_raft.support.system.readiness import SOCKET_ENV
from tracker_raft.support.system.streams import as_text
from tracker_raft.support.system.user_dirs import APP as APP
from tracker_raft.support.system.user_dirs import NO_HOME, STATE_DIR_ENV, user_state

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

TRACEBACK_ENV = "P2P_TRACEBACK"
JSON_WANTED = f"{__name__}.json"
"""The key in click's ``meta`` that is set if the command prints JSON, so that its error is JSON
too."""
EXIT_FAILED = 1
EXIT_REMOVED = 3
"""Exit status of a removed node, which must not be restarted."""
EXIT_INTERRUPTED = 130
"""The exit status after Ctrl-C: 128 + SIGINT, as shells report it."""

OF_NAMES = frozenset({"get", "peers", "place", "preheat", "rm", "share", "tag", "untag"})
"""Commands that take a published name."""
OF_PEERS = frozenset({"agent", "follow", "get", "path", "publish", "push", "share"})
"""Commands that sign or serve files. Hosts remember the signer, and a tracker's key cannot be
revoked, so these use a tracker's certificate only if ``--data-dir`` asks for it."""
CLUSTER_MEANT = f"{__name__}.cluster"
"""Key of click's ``meta``: the settings of the cluster that the command has selected."""
DATA_DIR_USED = f"{__name__}.data_dir"
"""Key of click's ``meta``: the directory that has selected the cluster, if one has."""
ARGUMENTS = f"{__name__}.arguments"
"""Key of click's ``meta``: the command and its arguments, as they were typed."""


class Guarded(click.Group):
    """A group of commands that turns expected errors into one line on stderr and an exit status, as
    the module describes."""

    def main(self, *args: Any, **kwargs: Any) -> Any:
        set_up()
        if not args and kwargs.get("args") is None:  # else click would expand patterns on Windows
            kwargs["args"] = shell.arguments(sys.argv[1:])
        return super().main(*args, **kwargs)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command; :class:`P2PError` and :class:`OSError` end it with status 1."""
        try:
            try:
                result = super().invoke(ctx)
            except KeyboardInterrupt:
                raise_if_undelivered()  # that may be what has stopped the command
                raise
            deliver_results()
        except click.ClickException as error:
            # Shown by click itself; the text may come from a tracker.
            text = shown(with_typed_options(" ".join(error.message.splitlines())))
            setattr(error, "message", text)  # noqa: B010 declared final
            raise
        except KeyboardInterrupt:
            ctx.exit(EXIT_INTERRUPTED)
        except BrokenPipeError as error:
            # Sockets raise it too. It is no error only if the reader of our output has gone.
            if not _output_gone():
                _report(error, ctx)
            ctx.exit(EXIT_FAILED)
        except (P2PError, OSError) as error:
            _report(error, ctx, "" if JSON_WANTED in ctx.meta else self._hint(error, ctx))
            ctx.exit(exit_status(error))
        return result

    def _hint(self, error: Exception, ctx: click.Context) -> str:
        """A sentence that names a helpful command of this group; empty if there is none."""
        command = ctx.invoked_subcommand
        if command in ("send", "receive"):  # their users have no cluster
            return ""
        if isinstance(error, Forbidden):
            if command in OF_PEERS or CLUSTER_MEANT not in ctx.meta or DATA_DIR_USED in ctx.meta:
                return ""
            return ". On a tracker's machine, --data-dir DIR uses the tracker's certificate"
        shows = "ls", "shows what is published"
        if isinstance(error, NotFound) and command == "drain":
            shows = "agents", "lists the hosts"
        elif isinstance(error, NotFound) and command == "unplace":
            shows = "placements", "lists what is placed"
        elif isinstance(error, NotFound) and command == "rollout" and "placed" in str(error):
            shows = "placements", "lists what is placed, and 'place' starts a rollout"
        elif isinstance(error, NoTracker | NoLeader) and not isinstance(error, OtherFounding):
            shows = "status", "shows an operator which trackers run; a majority must run"
        elif not isinstance(error, NotFound) or command not in OF_NAMES:
            return ""
        helpful, what = shows
        if helpful not in self.commands or helpful == command:
            return ""
        return f". '{APP} {helpful}' {what}"


def exit_status(error: Exception) -> int:
    """The exit status for ``error``. A service of systemd must not restart with a revoked key."""
    # Other refusals may pass: a wrong clock causes one.
    is_final = isinstance(error, Removed) or (is_revocation(error) and SOCKET_ENV in os.environ)
    return EXIT_REMOVED if is_final else EXIT_FAILED


def _output_gone() -> bool:
    """Whether the reader of stdout has gone. If so, stdout is redirected to the null device."""
    try:
        output = sys.stdout.fileno()
    except OSError, ValueError:
        return False  # not a file, as under a test runner
    if not processes.is_reader_gone(output):
        return False
    # Flushing the buffer at exit would fail again, with a traceback.
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, output)
    os.close(nowhere)
    return True


def _report(error: Exception, ctx: click.Context, hint: str = "") -> None:
    if os.environ.get(TRACEBACK_ENV, "") not in ("", "0"):
        print_traceback(error)
    text = with_typed_options(error_text(error, ctx.invoked_subcommand))
    if JSON_WANTED in ctx.meta:
        known = error if isinstance(error, P2PError) else LocalError(text)
        request = {"request": known.request} if known.request else {}
        echo_json(json.dumps({**known.to_wire(), "message": text, **request}), err=True)
    else:
        echo_error(error, f"{text}{hint}")


def echo_error(error: BaseException, text: str) -> None:
    """Print the lines of ``error`` if it has some, and otherwise ``text``."""
    first, *others = (error.lines if isinstance(error, P2PError) else ()) or (text,)
    echo(f"error: {first}", err=True)
    for line in others:
        echo(f"       {line}", err=True)


def error_text(error: BaseException, command: str | None = None) -> str:
    """The text of an error in one line and plain words; for an :class:`OSError` ``file: reason``.

    ``command``: replaces the name of an operation at the start of the text.
    """
    if isinstance(error, OSError) and error.strerror:
        names = (one for one in (error.filename, error.filename2) if not isinstance(one, int))
        named = [os.fsdecode(name) for name in names if name]  # an int is a descriptor
        return f"{' -> '.join(named)}: {error.strerror}" if named else error.strerror
    return reworded(" ".join(str(error).splitlines()) or type(error).__name__, command)


def emit_json(value: Any) -> None:
    """Print ``value`` as one line of JSON on stdout; bytes as hex, paths as text."""
    echo_json(json.dumps(value, default=_json_default))


def emit_json_list(values: Iterable[Any]) -> None:
    """Print a list as :func:`emit_json` does, but keep only the text of its items in memory."""
    echo_json_list(map(json.JSONEncoder(default=_json_default).encode, values))


def _json_default(value: Any) -> Any:
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).hex()
    if isinstance(value, PurePath | Address):
        return str(value)
    raise TypeError(f"{type(value).__name__} has no form in JSON")


def _want_json(ctx: click.Context, param: click.Parameter, value: bool) -> bool:
    if value:
        ctx.meta[JSON_WANTED] = True
    return value


json_option = click.option(
    "--json", "as_json", is_flag=True, callback=_want_json, help="Print JSON, for scripts."
)


def check_no_path(text: str) -> None:
    """Raise :class:`BadRequest` if ``text`` is a path of this machine where a name is expected."""
    if paths.is_local(text):
        raise BadRequest(
            f"{text!r} is a path, expected a name such as 'models/a', without an empty, '.' or "
            f"'..' segment"
        )


def prefix_argument(ctx: click.Context, param: click.Parameter, value: str) -> str:
    """Check an argument PREFIX. Raises :class:`click.UsageError` if no name can start with it."""
    if "://" in (value := as_text(value)):
        from tracker_raft.origins.protocol.placed_repos import (
            placed_prefix,  # few prefixes are URLs
        )

        value = placed_prefix(value)
    try:
        check_text("PREFIX", value, NAME_BYTES_MAX)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if "@" in value:
        raise click.UsageError(f"PREFIX {value!r} has an '@', which names do not have")
    return value


def node_id(ctx: click.Context, param: click.Parameter, value: str | None) -> str | None:
    """Check that the argument NODE is a valid node id."""
    if value is not None and not NODE_ID.fullmatch(value):
        raise click.BadParameter(f"{value!r} is not a node id, expected {ID_RULE}")
    return value


class GivenPath(click.ParamType):  # type: ignore[type-arg]  # no generic before click 8.4
    """A path. An empty one is a usage error: it usually comes from an unset shell variable, and
    would mean the current directory."""

    name = "path"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Path:
        if value == "":
            raise click.BadParameter("it is empty; the current directory is '.'")
        return Path(value)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        from click.shell_completion import CompletionItem  # only completion needs it

        return [CompletionItem(incomplete, type="file")]


given_path = GivenPath()


def downloads_dir() -> Path | None:
    """The directory for the progress of running downloads. Prints a warning if there is none."""
    state = user_state()
    if state is None:
        echo(
            f"warning: {NO_HOME}; 'downloads' will not show this one unless {STATE_DIR_ENV} is set",
            err=True,
        )
        return None
    return state / "downloads"
