"""A program's commands: imported on demand, listed by task, and helpful about wrong input."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from enum import StrEnum
from importlib import import_module
from typing import Any, Final

import click

from tracker_raft.cli.common import APP, ARGUMENTS, CLUSTER_MEANT, JSON_WANTED, OF_NAMES, Guarded
from tracker_raft.cli.hint_options import completer
from tracker_raft.cli.short_help import FIRST_COMMANDS, HELP_ALL, add_help_all, shows_all
from tracker_raft.cli.typed import Typed, check_typed
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.support.join_scheme import check_no_join_token
from tracker_raft.support.output.printing import COMPLETER, with_typed_options
from tracker_raft.support.system.linux_only import require_linux
from tracker_raft.support.system.native import processes
from tracker_raft.support.system.streams import as_text

_TAKE_TOKENS: Final = "join", "node", "receive"
"""The commands that take a join token. Any other would repeat it in its error."""


class Task(StrEnum):
    """The headings of ``--help-all`` and of the reference page, in their order."""

    FILES = "Share and fetch"
    NAMES = "Names and versions"
    LOCAL = "Trackers on this machine"
    INSPECT = "Inspect a cluster"
    MEMBERS = "Run trackers on several machines"
    ACCESS = "Users and access"
    BACKUP = "Backup and recovery"
    OTHER = "Other"
    HOSTS = "Hosts and rollouts"


Row = tuple[Task, str, str]
"""A task, a module, and the names of its commands for that task, divided by spaces."""

_ELSEWHERE: Final = {
    "pull fetch download clone cp": "get NAME",
    "put upload add serve seed": "share PATH",
    "release": "push PATH",
    "list dir": "ls",
    "find search": "ls --match WORD",
    "versions history tags": "ls NAME --versions",
    "remove delete del unpublish": "rm NAME",
    "sync mirror": "follow NAME",
    "rollback revert undo": "rollout NAME@TAG --undo",
    "promote": "tag NAME@vN TAG",
    "deploy": "place NAME",
    "gc prune clean": "store gc",
    "pin": "store pin NAME",
    "unpin": "store unpin NAME",
    "start init": "up 3",
    "stop": "down",
    "info health ps": "status",
    "login": "join TOKEN",
}
"""The command to suggest here, by the words that other tools use for it."""
_NOTES: Final = {
    "tag NAME@vN TAG": "That points TAG at version N, and the subscribers of NAME@TAG fetch it. "
    f"'{APP} ls NAME --versions' lists the versions."
}
_FORMS: Final = {
    "invite": f"The role follows --as, as in: {APP} invite --as publisher",
    "ls": f"Quote a pattern, so that the shell leaves it alone, as in: {APP} ls --match '*.pdf'",
    "place": f"--on selects the hosts, as in: {APP} place NAME --on host=worker-7",
    "preheat": f"--on selects the hosts, as in: {APP} preheat NAME --on host=worker-7",
    "send": "It sends one file or folder, so put several into a folder",
    "tag": f"Give the version, then the tag, as in: {APP} tag NAME@v3 stable",
    "untag": f"The tag follows '@', as in: {APP} untag NAME@stable",
}
"""The hint to add when a command gets too many arguments, for commands whose arguments people often
guess."""
_OF_REFERENCES: Final = OF_NAMES - {"share"} | {"path", "rollout", "store", "unplace"}
_HELP: Final = frozenset({"-h", "--help", HELP_ALL})
_TYPED: Final = f"{__name__}.typed"
TAB_VARIABLE: Final = "_P2P_CLUSTER_COMPLETE"
"""The environment variable by which a shell requests completions."""


class Commands(MutableMapping[str, click.Command]):
    """The commands of a group by name. Each is imported when it is first used: a tracker then holds
    no code of other commands, and all start sooner."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self._places = {
            name: (task, module) for task, module, names in rows for name in names.split()
        }
        self._imported: dict[str, click.Command] = {}

    def by_task(self) -> dict[Task, list[str]]:
        """The names for each task that has any, in the order of the rows."""
        found: dict[Task, list[str]] = {task: [] for task in Task}
        for name, (task, _) in self._places.items():
            found[task].append(name)
        return {task: names for task, names in found.items() if names}

    def __getitem__(self, name: str) -> click.Command:
        if name not in self._imported:
            found = vars(import_module(self._places[name][1])).values()
            commands = {one for one in found if isinstance(one, click.Command)}
            (self[name],) = (one for one in commands if one.name == name)
        return self._imported[name]

    def __setitem__(self, name: str, command: click.Command) -> None:
        self._places.setdefault(name, (Task.OTHER, command.__module__))
        for one in (command, *getattr(command, "commands", {}).values()):
            add_help_all(one)
        self._imported[name] = command

    def __delitem__(self, name: str) -> None:
        del self._places[name]
        self._imported.pop(name, None)

    def __contains__(self, name: object) -> bool:
        return name in self._places

    def __iter__(self) -> Iterator[str]:
        return iter(self._places)

    def __len__(self) -> int:
        return len(self._places)


class Program(Guarded):
    """The outermost group of commands."""

    commands: Commands

    def __init__(
        self, *args: Any, linux_only: Mapping[str, str] | None = None, **kwargs: Any
    ) -> None:
        """``linux_only`` has the advice for each command of which Windows has only the help."""
        super().__init__(*args, **kwargs)
        self._linux_only = linux_only or {}
        add_help_all(self)

    def main(self, *args: Any, **kwargs: Any) -> Any:
        if os.environ.get(TAB_VARIABLE):
            from tracker_raft.cli.tab.shells import register  # only Tab needs it

            register()
        return super().main(*args, **kwargs)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        sections = self._sections(whole=shows_all(ctx))
        width = max(len(name) for names in sections.values() for name in names)
        for heading, names in sections.items():
            rows = [(name.ljust(width), self.commands[name].get_short_help_str()) for name in names]
            with formatter.section(heading):
                formatter.write_dl(rows)
        formatter.write_paragraph()
        if not shows_all(ctx):
            count = len(self.commands)
            formatter.write_text(f"'{ctx.command_path} {HELP_ALL}' lists all {count} commands.")
        formatter.write_text(f"'{ctx.command_path} COMMAND --help' shows options and examples.")

    def _sections(self, *, whole: bool) -> dict[str, list[str]]:
        """The headings of the help screen, each with the names of its commands."""
        if whole:
            return {task.value: names for task, names in self.commands.by_task().items()}
        return {
            heading: present
            for heading, names in FIRST_COMMANDS.items()
            if (present := [name for name in names.split() if name in self.commands])
        }

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        if name not in _TAKE_TOKENS and not ctx.resilient_parsing:
            try:
                check_no_join_token(" ".join(args))
            except BadRequest as error:
                ctx.fail(error.message)
        if name not in self.commands and not name.startswith("-") and not ctx.resilient_parsing:
            ctx.fail(f"No such command {name!r}. {self._suggestion(name.lower())}".rstrip())
        if name in self._linux_only and not ctx.resilient_parsing and _HELP.isdisjoint(args):
            if "--json" in args and not processes.RUNS_AGENTS:
                ctx.meta[JSON_WANTED] = True
            require_linux(f"'{name}'", self._linux_only[name])
        ctx.meta[ARGUMENTS] = [*args]
        found, command, rest = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            ctx.meta[_TYPED] = check_typed(ctx, command, rest)
            ctx.meta[COMPLETER] = completer(ctx, name, ctx.meta[_TYPED])
        elif command is not None:
            from tracker_raft.cli.tab.parameters import add_completions  # only Tab needs it

            add_completions(command, name)
        return found, command, rest

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except click.UsageError as error:
            form = _FORMS.get(ctx.invoked_subcommand or "")
            if form and "unexpected extra argument" in error.message:
                text = with_typed_options(f"{error.message}. {form}")
                raise click.UsageError(text, error.ctx) from None
            raise

    def _hint(self, error: Exception, ctx: click.Context) -> str:
        typed: Typed = ctx.meta.get(_TYPED, {})
        names = [words[0] for one, words in typed.items() if isinstance(one, click.Argument)]
        if isinstance(error, NotFound) and ctx.invoked_subcommand in _OF_REFERENCES:
            from tracker_raft.client.references import colon_hint  # a tracker holds no client

            if hint := next(filter(None, map(colon_hint, names)), ""):
                return "" if hint in error.message else hint
        if (
            isinstance(error, NotFound)
            and ctx.invoked_subcommand in OF_NAMES - {"share"}  # whose argument is a path
            and CLUSTER_MEANT in ctx.meta
            and names
        ):
            from tracker_raft.cli.near_names import near_names  # a tracker holds no client

            name, at, version = as_text(names[0]).partition("@")
            if near := near_names(ctx.meta[CLUSTER_MEANT], name):
                return f". Did you mean {' or '.join(repr(one + at + version) for one in near)}?"
        return super()._hint(error, ctx)

    def _suggestion(self, word: str) -> str:
        lines = {
            other: line
            for others, line in _ELSEWHERE.items()
            for other in others.split()
            if line.split()[0] in self.commands
        }
        lines |= {one.opts[0].lstrip("-"): one.opts[0] for one in self.params}
        lines |= {name: name for name in self.commands}
        near = [word] if word in lines else _near(word, lines)
        meant = list(dict.fromkeys(lines[one] for one in near))
        if not meant:
            return ""
        question = " or ".join(f"'{APP} {line}'" for line in meant)
        return f"Did you mean {question}? {_NOTES.get(meant[0], '')}"


def _near(word: str, known: Iterable[str]) -> list[str]:
    """Return the ``known`` words that the mistyped ``word`` may mean: those with the same letters,
    else those that begin with it, else similar ones."""
    import difflib  # only a mistyped command needs it

    words = list(known)
    return (
        [one for one in words if sorted(one) == sorted(word)]
        or [one for one in words if len(word) > 2 and one.startswith(word)][:3]
        or difflib.get_close_matches(word, words, n=2, cutoff=0.75)
    )
