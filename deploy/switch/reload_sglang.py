#!/usr/bin/env python3
"""A switch command that loads P2P_SWITCH_PATH into SGLang, and then watches the server's health.

Start SGLang with the placed name's link as --model-path, and without --served-model-name.
The server and this script need the same SGLANG_ADMIN_API_KEY. If the server also has an
--api-key, put that into SGLANG_API_KEY.
This script follows the source of SGLang 1.0.1, and has not run on a GPU.
"""

from __future__ import annotations

import json
import os

from reloading import Failure, Server, main


def load(server: Server, path: str) -> None:
    """SGLang renames its model to the path that it is sent. So this sends the present name, which
    must be the link that the agent has just switched."""
    try:
        name = str(json.loads(server.call("GET", "/model_info"))["served_model_name"])
    except (ValueError, LookupError, TypeError) as error:
        raise Failure("/model_info names no model; check --url and SGLang's version") from error
    if not name.startswith("/") or os.path.realpath(name) != os.path.realpath(path):
        raise Failure(
            "start SGLang with the link's absolute path as --model-path, and without "
            f"--served-model-name: a load would rename its model {name!r}"
        )
    server.call(
        "POST",
        "/update_weights_from_disk",
        {"model_path": name},
        key_variable="SGLANG_ADMIN_API_KEY",
        limit_s=None,
    )


if __name__ == "__main__":
    main(__doc__, url="http://127.0.0.1:30000", key_variable="SGLANG_API_KEY", load=load)
