"""Keeps ``--help`` short for a newcomer, and adds ``--help-all``, which shows the rest.

The tables change only the help screens. Unlike click's ``hidden``, they leave every command and
option in Tab completion, in suggestions and in the reference page.

The short help of the library's commands needs no term of the fleet. So it leaves out the fleet's
options, and each paragraph that begins with :data:`FLEET_NOTE`.
"""

from __future__ import annotations

from copy import copy
from typing import Final

import click

from tracker_raft.support.output.printing import echo_part
from tracker_raft.support.system.native import shell

HELP_ALL: Final = "--help-all"
HELP_ALL_NAME: Final = "help_all"
"""The name under which click parses :data:`HELP_ALL`."""

FIRST_COMMANDS: Final = {
    "Hand files over": "send receive",
    "Share and fetch in a cluster": "share get follow ls",
    "Work with others": "join invite",
    "Run a cluster on this machine": "up status down demo",
    "Check and clean up": "doctor uninstall",
    "Keep files on many machines, with the optional fleet manager": "agent push place",
}
"""The headings and commands of the program's ``--help``, in their order."""

FLEET_NOTE: Final = "In a fleet, "
"""The start of a paragraph of help that only :data:`HELP_ALL` shows."""
RARE_COMMANDS: Final = {"namespace": "close-mirror"}
"""The subcommands that only :data:`HELP_ALL` lists, for each group that has any."""

_CLUSTER: Final = "--data-dir --config --identity"
_TUNING: Final = "--zone --up --down --pieces --http"
_SERVING: Final = f"--listen --advertise --insecure {_TUNING}"
RARE_OPTIONS: Final = {
    "agent": "--reserve-floor --retire --server-group "
    "--switch-timeout --hf-names --s3-names --oci-share --oci-from --signed-by "
    f"{_SERVING} {_CLUSTER}",
    "follow": f"--signed-by --fresh --offline --no-agent --link {_SERVING} {_CLUSTER}",
    "get": "--signed-by --fresh --offline --no-agent --link --verify --sequential --deadline "
    f"--durable {_SERVING} {_CLUSTER}",
    "node": "--cluster --secure --trust --http-open --http-cert --http-key --election-timeout "
    "--log-level --log-format",
    "path": f"--signed-by --deadline {_CLUSTER}",
    "publish": _CLUSTER,
    "push": f"--follow-links --rehash --allow-empty --anew --ask-hosts --remove --expect --on "
    f"--replace {_SERVING} {_CLUSTER}",
    "share": "--meta --prefix --advertise --follow-links --rehash --log --allow-empty --expect "
    f"{_TUNING} {_CLUSTER}",
    "uninstall": "--store",
    "up": "--authorities --secure --election-timeout --log-format",
}
"""The options that ``--help`` names but does not explain, for each command that has many."""

_SHOWS_ALL: Final = f"{__name__}.all"


class HelpContext(click.Context):
    """A context whose help screen leaves out the rare options, unless the user asked for all."""

    def get_help(self) -> str:
        return shell.examples(self._screen())

    def _screen(self) -> str:
        if shows_all(self):
            return super().get_help()
        is_top_level = self.parent is not None and self.parent.parent is None
        names = RARE_OPTIONS.get(self.command.name or "", "").split() if is_top_level else []
        rare = [one for one in self.command.params if set(one.opts) & set(names)]
        short = copy(self.command)
        short.params = [one for one in short.params if one not in rare and one is not _OPTION]
        has_more = _drop_fleet_notes(short) | _drop_rare_commands(short)
        formatter = self.make_formatter()
        short.format_help(self, formatter)
        if rare:
            with formatter.section(f"More options, which {HELP_ALL} explains"):
                _write_names(formatter, rare)
        elif has_more and self.parent is not None:
            formatter.write_paragraph()
            formatter.write_text(f"'{self.command_path} {HELP_ALL}' shows more.")
        return formatter.getvalue().rstrip("\n")


def shows_all(ctx: click.Context) -> bool:
    """Whether the user asked for the whole help screen."""
    return _SHOWS_ALL in ctx.meta


def show_help(ctx: click.Context, *, whole: bool) -> None:
    """Print the help screen of the command of ``ctx``, and end the program."""
    if whole:
        ctx.meta[_SHOWS_ALL] = True
    echo_part(f"{ctx.get_help()}\n")
    ctx.exit()


def add_help_all(command: click.Command) -> None:
    """Give ``command`` the short ``--help`` and the option ``--help-all``."""
    command.context_class = HelpContext
    if not any(HELP_ALL in one.opts for one in command.params):
        command.params.append(_OPTION)


def _drop_fleet_notes(command: click.Command) -> bool:
    """Remove the paragraphs about the fleet from the help. Return whether there were any."""
    paragraphs = (command.help or "").split("\n\n")
    left = [one for one in paragraphs if not one.lstrip().startswith(FLEET_NOTE)]
    command.help = "\n\n".join(left)
    return left != paragraphs


def _drop_rare_commands(command: click.Command) -> bool:
    """Remove the rare subcommands. Return whether there were any."""
    rare = RARE_COMMANDS.get(command.name or "", "").split()
    if rare and isinstance(command, click.Group):
        command.commands = {name: one for name, one in command.commands.items() if name not in rare}
    return bool(rare)


def _write_names(formatter: click.HelpFormatter, options: list[click.Parameter]) -> None:
    import textwrap  # only a help screen needs it

    names = (name for one in options for name in (max(one.opts, key=len), *one.secondary_opts))
    indent = " " * formatter.current_indent
    # The formatter's own wrapping would break a name at a hyphen.
    for line in textwrap.wrap(
        "  ".join(names), formatter.width - len(indent), break_on_hyphens=False
    ):
        formatter.write(f"{indent}{line}\n")


def _on_help_all(ctx: click.Context, _: click.Parameter, is_given: bool) -> None:
    if is_given and not ctx.resilient_parsing:
        show_help(ctx, whole=True)


_OPTION: Final = click.Option(
    [HELP_ALL, HELP_ALL_NAME],
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_on_help_all,
    help="Show the help with all commands and options, and exit.",
)
