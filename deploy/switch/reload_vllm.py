#!/usr/bin/env python3
"""A switch command that loads P2P_SWITCH_PATH into vLLM, and then checks output and health.

Start vLLM with VLLM_SERVER_DEV_MODE=1. If it has an --api-key, put that into VLLM_API_KEY.
This script follows the source of vLLM 0.35.0, and has not run on a GPU.
"""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus
from typing import Any

from reloading import Failure, Output, Question, Server, main

LAST_RESUME_S = 3.0
NO_ROUTE = (HTTPStatus.NOT_FOUND, HTTPStatus.NOT_IMPLEMENTED)


def load(server: Server, path: str) -> None:
    try:
        # A sleeping engine has released the GPU memory into which the weights would go.
        if (sickness := server.sickness()) and "sleeping" in str(sickness):
            server.call("POST", "/wake_up", limit_s=None)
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


def probe(server: Server, question: Question) -> Output | None:
    """Ask for a completion, else for an embedding. A classifier has neither route.

    A request without a model's name goes to the base model, whatever its served name is.
    """
    greedy = {"max_tokens": question.tokens, "temperature": 0, "logprobs": 1}
    for route, body, read in (
        ("/v1/completions", {"prompt": question.prompt, **greedy}, completion_in),
        ("/v1/embeddings", {"input": question.prompt}, embedding_in),
    ):
        try:
            return server.ask(route, body, read)
        except Failure as failure:
            if failure.status not in NO_ROUTE:
                raise
    return None


def completion_in(answer: Any) -> Output:
    choice = answer["choices"][0]
    return Output(list(choice["logprobs"]["token_logprobs"]), str(choice["text"]))


def embedding_in(answer: Any) -> Output:
    return Output(list(answer["data"][0]["embedding"]))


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
        probe=probe,
        on_stop=resume_at_last,
    )
