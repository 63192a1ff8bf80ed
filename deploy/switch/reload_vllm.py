#!/usr/bin/env python3
"""A switch command that loads P2P_SWITCH_PATH into vLLM, and then watches the server's health.

Start vLLM with VLLM_SERVER_DEV_MODE=1. If VLLM_API_KEY is set, each request carries it.
This script follows the source of vLLM 0.35.0, and has not run on a GPU.
"""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus

from reloading import Failure, Server, main

LAST_RESUME_S = 3.0


def load(server: Server, path: str) -> None:
    try:
        # The other modes answer new requests with 503. The cache holds results of the old weights.
        server.call("POST", "/pause?mode=keep&clear_cache=true", limit_s=None)
        reload = {"method": "reload_weights", "kwargs": {"weights_path": path}}
        server.call("POST", "/collective_rpc", reload, limit_s=None)
        server.call("POST", "/resume")
    except Failure as failure:
        resume_at_last(server)
        if failure.status == HTTPStatus.NOT_FOUND:
            raise Failure(f"start vLLM with VLLM_SERVER_DEV_MODE=1: {failure}") from failure
        raise


def resume_at_last(server: Server) -> None:
    """Ask vLLM to resume. If it is still loading, it does so afterwards, even if we have left."""
    with suppress(Failure):
        server.call("POST", "/resume", limit_s=LAST_RESUME_S)


if __name__ == "__main__":
    main(
        __doc__,
        url="http://127.0.0.1:8000",
        key_variable="VLLM_API_KEY",
        load=load,
        on_stop=resume_at_last,
    )
