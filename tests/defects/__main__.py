"""``python -m tests.defects NAME``: the code without the correction of one defect must fail."""

from __future__ import annotations

import click

from tests.defects.defect import Covered, NotReproduced
from tests.defects.record import DEFECTS, RECORD, tables


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option("--all", "everything", is_flag=True, help="Reproduce all of them.")
@click.option("--markdown", is_flag=True, help="Print the tables of tests/defects/README.md.")
def main(names: tuple[str, ...], everything: bool, markdown: bool) -> None:
    """Reproduce defects that were corrected, on the code without their correction.

    Exit status 0: each was reproduced. Without a NAME, list them.
    """
    if markdown:
        click.echo(tables(), nl=False)
        return
    if unknown := [name for name in names if name not in DEFECTS]:
        raise click.UsageError(f"no defect {unknown[0]!r}; 'python -m tests.defects' lists them")
    if not names and not everything:
        for promise, defects in RECORD.items():
            click.echo(f"\n{promise}")
            for name, defect in defects.items():
                click.echo(f"  {name:32} {defect.what}")
        return
    failed = False
    for name in names or DEFECTS:
        shown = DEFECTS[name].shown
        if isinstance(shown, Covered):
            click.echo(f"{name}: {shown.why}. tests/{shown.test} covers it")
            failed = failed or bool(names)
            continue
        try:
            click.echo(f"{name}: reproduced. {shown.reproduce()}")
        except NotReproduced as error:
            failed = True
            click.echo(f"{name}: NOT reproduced. {error}")
    raise SystemExit(failed)


if __name__ == "__main__":
    main()
