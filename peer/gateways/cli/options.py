"""Options of the agent's gateways: those for S3 and images, and what all gateways share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from peer.gateways.oci import options as images
from peer.gateways.s3.options import DEFAULT_BIND, S3Options
from peer.transfer.announce.listen_address import parse_bind
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import check_name
from tracker_raft.support.system.streams import as_text


def gateway_address(
    context: click.Context, option: click.Parameter, value: str | None
) -> Address | None:
    """Parse a gateway's address option, as a click callback. A port without a host means
    loopback."""
    if value is None:
        return None
    text = value.removeprefix("http://").rstrip("/")
    port = text.removeprefix(":")
    try:
        return parse_bind(f"127.0.0.1:{port}" if port.isdigit() else text)
    except BadRequest as error:
        raise click.BadParameter(error.message.removeprefix("listen: ")) from None


def opened_names(
    context: click.Context, option: click.Parameter, value: tuple[str, ...]
) -> list[str]:
    try:
        return [check_name(as_text(one).removesuffix("/")) for one in value]
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


def s3_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add the options ``--s3`` and ``--s3-names`` to a command. :func:`s3_meant` reads their
    values."""
    function = click.option(
        "--s3-names",
        multiple=True,
        callback=opened_names,
        metavar="PREFIX",
        help="Let everybody who reaches the S3 gateway read names with this prefix, such as "
        "models/. Access keys are not checked. Default: only this user. Repeatable.",
    )(function)
    return click.option(
        "--s3",
        is_flag=False,
        flag_value=str(DEFAULT_BIND),
        callback=gateway_address,
        metavar="[HOST:PORT]",
        help=f"Let S3 clients read s3://p2p/NAME@TAG/PATH. Programs need the variables that are "
        f"printed. Default address: {DEFAULT_BIND}.",
    )(function)


def s3_meant(s3: Address | None, s3_names: list[str]) -> S3Options | None:
    if s3 is None and s3_names:
        raise click.UsageError("--s3-names needs --s3")
    return None if s3 is None else S3Options(s3, s3_names)


def _shared_prefixes(
    context: click.Context, option: click.Parameter, value: tuple[str, ...]
) -> list[str]:
    if not value:
        return []
    from peer.origins.oci.names import SCHEME, BadName, checked_prefix

    try:
        return [checked_prefix(as_text(one).removeprefix(SCHEME)) for one in value]
    except BadName as error:
        raise click.BadParameter(f"{error.message}. An example is ghcr.io/team/") from None


def oci_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add the options ``--oci``, ``--oci-share`` and ``--oci-from`` to a command. :func:`oci_meant`
    reads their values."""
    function = click.option(
        "--oci-from",
        multiple=True,
        metavar="ADDRESS",
        help="Let only loopback and this IP address use the mirror of images. In a container, "
        "'gateway' stands for the next hop of the default route. Repeatable.",
    )(function)
    function = click.option(
        "--oci-share",
        multiple=True,
        callback=_shared_prefixes,
        metavar="HOST/PREFIX",
        help="Let hosts exchange the private layers below this prefix, such as ghcr.io/team/. The "
        "registry still checks each caller. Repeatable.",
    )(function)
    return click.option(
        "--oci",
        is_flag=False,
        flag_value=str(images.DEFAULT_BIND),
        callback=gateway_address,
        metavar="[HOST:PORT]",
        help=f"Mirror container registries, so that all hosts together download each layer once. "
        f"Default address: {images.DEFAULT_BIND}.",
    )(function)


def oci_meant(
    oci: Address | None, oci_share: list[str], oci_from: tuple[str, ...]
) -> images.OciOptions | None:
    if oci is None and (oci_share or oci_from):
        raise click.UsageError(f"--oci-{'share' if oci_share else 'from'} needs --oci")
    return None if oci is None else images.OciOptions(oci, oci_share, oci_from)
