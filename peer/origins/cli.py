"""The command ``publish``."""

from __future__ import annotations

import os

import click

from peer.cli.checks import checked
from peer.cli.publishing import meta_option
from tracker_raft.cli.common import check_no_path, emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import DIGEST, RATE, time_option
from tracker_raft.fleet.cli.rollout import headline, warn_of_uncounted
from tracker_raft.origins.protocol.image_names import names_a_registry
from tracker_raft.origins.protocol.operations import READERS, READERS_MAX, check_new_url
from tracker_raft.protocol.fields import check_new_name, check_tag
from tracker_raft.protocol.meta import Metadata
from tracker_raft.protocol.retention import OWN_KEPT_MAX
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.printing import echo, with_typed_options
from tracker_raft.support.system.late_imports import LATE_IMPORT
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.streams import as_text


def _url(context: click.Context, parameter: click.Parameter, typed: str) -> str:
    with LATE_IMPORT:
        from peer.origins.urls import encoded_url
    if "://" not in typed and os.path.lexists(typed):
        raise click.BadParameter(
            "this is a local path, not a URL. Use 'p2p-cluster push PATH --name NAME' for local "
            "files, or file:///PATH for a file system that all machines mount"
        )
    url = encoded_url(as_text(typed))
    checked(check_new_url)(context, parameter, url)
    return url


@click.command(
    short_help="Publish files that are at a URL.",
    help="""\
    Publish the file or directory at a URL, its origin, as NAME.

    Use 'publish' for files that are already in S3, on the Hugging Face Hub or on a web server. For
    local files use 'push', which stores them on agents, or 'share', which serves them until Ctrl-C.

    For a new name, the command only records the origin, and returns at once. Its first readers each
    take a part from the origin, and exchange the parts. With '--tag', '--keep' or '--wait', for a
    later version, or if agents have the reader role, this machine reads the files and pushes them.
    Unchanged files make no new version, unless no host has the last one and it does not remember
    this URL.

    Hosts read the origin again when all copies are gone. An oci:// URL names a model artifact
    (ORAS, ModelPack), and is pinned to its present digest.

    \b
    Examples:
      p2p-cluster publish models/a --origin https://example.org/a.bin --sha256 5e8f...
      p2p-cluster publish data/set --origin s3://bucket/set/ --rate 200M
      p2p-cluster publish models/b --origin hf://org/model@v1.0
      p2p-cluster publish models/c --origin oci://ghcr.io/org/model:v1
    """,
)
@click.argument("name", callback=checked(check_no_path, check_new_name))
@click.option(
    "--origin",
    "url",
    required=True,
    metavar="URL",
    callback=_url,
    help="https://, http://, file://, hf://, oci://, s3://, gs://, abfs:// and others. Leave "
    "credentials out: each machine uses its own.",
)
@click.option(
    "--sha256",
    metavar="HEX",
    type=DIGEST,
    help="Expected SHA-256 of the file, which every machine checks. Without it, machines trust "
    "each other's reads.",
)
@click.option(
    "--readers",
    type=click.IntRange(1, READERS_MAX),
    default=READERS,
    show_default=True,
    metavar="N",
    help="Most connections to the origin at a time, across all machines.",
)
@click.option(
    "--rate",
    type=RATE,
    metavar="RATE",
    help="Limit on reading from the origin, across all machines: 12M, 50MiB/s, 100Mbit.",
)
@click.option(
    "--tag",
    "tags",
    multiple=True,
    metavar="TAG",
    callback=checked(lambda tags: [*map(check_tag, tags)]),
    help="Move this tag to the version. Repeatable.",
)
@click.option(
    "--keep",
    type=click.IntRange(0, OWN_KEPT_MAX),
    metavar="N",
    help="Once this is published, keep the name's newest N versions; 0: as the cluster does.",
)
@click.option(
    "--wait", "waits", is_flag=True, help="Also wait until the hosts of its placements run it."
)
@click.option(
    "--anew", is_flag=True, help="Treat this as a new publication, not as a retry of an older one."
)
@time_option("--timeout", "Fail after this long in total: 90s, 15m, 2h. Default: no limit.")
@meta_option
@trackers_option
@json_option
def publish(
    name: str,
    url: str,
    sha256: str | None,
    readers: int,
    rate: int | None,
    tags: tuple[str, ...],
    keep: int | None,
    waits: bool,
    anew: bool,
    timeout_s: float | None,
    meta: Metadata,
    trackers: str | None,
    as_json: bool,
) -> None:
    with LATE_IMPORT:
        from peer.origins.api import publish_url
    is_artifact = names_a_registry(url)
    if is_artifact and sha256 is not None:
        raise click.UsageError("an artifact lists its own hashes; leave --sha256 out")
    settings = cluster_meant(trackers)
    with stopped_by_signals():
        done = publish_url(
            name,
            url,
            sha256=sha256,
            tag=tags,
            meta=meta,
            wait=waits,
            anew=anew,
            keep=keep,
            readers=readers,
            bytes_s=rate or 0,
            deadline_s=timeout_s,
            settings=settings,
        )
    url, created, pushed = done.url, done.created, done.pushed
    if pushed and pushed.warning:
        echo(f"warning: {pushed.warning}", err=True)
    for one in pushed.rollouts if pushed else ():
        warn_of_uncounted(one)
    if as_json:
        version = {"version": pushed.version} if pushed else {}
        emit_json({"name": name, "origin": url, "created": created, **version})
        return
    if pushed:
        echo(f"{pushed.record.versioned} {'has' if created else 'already had'} the files of {url}")
        for tag, _ in pushed.tags:
            echo(f"{name}@{tag} is v{pushed.version}")
        for one in pushed.rollouts:
            echo(headline(one))
        return
    echo(f"{name} {'now has' if created else 'already had'} the origin {url}")
    echo(
        with_typed_options(
            f"{quoted_command('get', name)} fetches it; the origin sends each byte once"
        )
    )
    if sha256 is None and not is_artifact:
        text = "without --sha256, machines trust each other's reads (docs/fleet/origins.md)"
        echo(text, err=True)
