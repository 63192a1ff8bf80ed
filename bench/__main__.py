"""``python -m bench``: lists the benchmarks; ``python -m bench NAME``: runs one.

Each prints a short table and keeps its whole result in ``bench/results/NAME-<time>.json``.
"""

from __future__ import annotations

import os
import signal
from typing import NoReturn

import click

from bench.data.delta import delta
from bench.data.download import download
from bench.data.growth import growth
from bench.data.mirror import mirror
from bench.data.origin import origin
from bench.data.paths import paths
from bench.data.repair import repair
from bench.data.rollout import rollout
from bench.data.s3 import s3
from bench.data.small import one, small
from bench.everyday.command import everyday
from bench.month.command import month
from bench.played.command import agents
from bench.report.command import report
from bench.swarm_sim.calibration import swarm_costs
from bench.swarm_sim.run import swarm
from bench.tracker.attack import attack
from bench.tracker.capacity import capacity
from bench.tracker.compare import compare
from bench.tracker.contention import contention
from bench.tracker.failover import failover
from bench.tracker.overload import overload
from bench.tracker.publish import publish
from bench.tracker.reads import reads
from bench.tracker.scale import scale
from bench.tracker.snapshot import snapshot
from bench.tracker.steady import steady
from bench.year.command import year
from peer.files.source.hash_cache import ENVIRONMENT
from tracker_raft.cli.common import Guarded


def _interrupt(number: int, frame: object) -> NoReturn:
    """End as after Ctrl-C, so that a benchmark ends its processes and removes its files. A further
    SIGTERM must not cut that short: a child of ``report`` may get one from it, and one with its
    process group."""
    signal.signal(signal.SIGTERM, lambda *_: None)  # children would inherit SIG_IGN
    raise KeyboardInterrupt


@click.group(cls=Guarded, invoke_without_command=True)
@click.pass_context
def main(context: click.Context) -> None:
    """Measure, each figure beside a rival's or a limit's in the same run."""
    os.environ[ENVIRONMENT] = "off"  # the files shared here are gone when it ends
    signal.signal(signal.SIGTERM, _interrupt)
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, _interrupt)
    if context.invoked_subcommand is None:
        for name, command in sorted(main.commands.items()):
            click.echo(f"{name:11}  {command.get_short_help_str(limit=80)}")


main.add_command(agents)
main.add_command(attack)
main.add_command(capacity)
main.add_command(compare)
main.add_command(contention)
main.add_command(everyday)
main.add_command(failover)
main.add_command(delta)
main.add_command(download)
main.add_command(growth)
main.add_command(mirror)
main.add_command(month)
main.add_command(origin)
main.add_command(overload)
main.add_command(paths)
main.add_command(publish)
main.add_command(reads)
main.add_command(repair)
main.add_command(report)
main.add_command(rollout)
main.add_command(s3)
main.add_command(scale)
main.add_command(snapshot)
main.add_command(one)
main.add_command(small)
main.add_command(steady)
main.add_command(swarm)
main.add_command(swarm_costs)
main.add_command(year)

if __name__ == "__main__":
    main(prog_name="python -m bench")
