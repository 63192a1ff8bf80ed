"""The command ``help``: another way to type ``--help`` and ``--help-all``."""

from __future__ import annotations

import click
from click.shell_completion import CompletionItem

from tracker_raft.cli.short_help import HELP_ALL, show_help


def _complete(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    command: click.Command | None = ctx.find_root().command
    for word in ctx.params.get("words") or ():
        command = command.get_command(ctx, word) if isinstance(command, click.Group) else None
    names = command.list_commands(ctx) if isinstance(command, click.Group) else []
    return [CompletionItem(name) for name in names if name.startswith(incomplete)]


@click.command(
    "help",
    short_help="Explain a command.",
    help="""\
    Show the help of COMMAND, as 'COMMAND --help' does. Without COMMAND, list the commands.

    \b
    Examples:
      p2p-cluster help get
      p2p-cluster help store gc
      p2p-cluster help --all
    """,
)
@click.argument("words", metavar="[COMMAND]...", nargs=-1, shell_complete=_complete)
@click.option("--all", HELP_ALL, "whole", is_flag=True, help="Show all commands or options.")
@click.pass_context
def help_command(context: click.Context, words: tuple[str, ...], whole: bool) -> None:
    meant = context.find_root()
    for word in words:
        if not isinstance(meant.command, click.Group):
            break  # the other words are arguments of the command
        name, command, _ = meant.command.resolve_command(meant, [word])
        if command is not None:
            meant = command.context_class(command, meant, name, **command.context_settings)
    show_help(meant, whole=whole)
