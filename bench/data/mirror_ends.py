"""The child processes of :mod:`bench.data.mirror`: a Hub, and users of ``huggingface_hub``."""

from __future__ import annotations

import json
import os
import sys
import time
from pathlib import Path

from bench.harness.hub import FakeHub


def hub(host: str, top: str) -> None:
    """Serves each directory below ``top`` as ``bench/NAME``. Answers a line with its bytes sent."""
    with FakeHub(host) as server:
        for repo in Path(top).iterdir():
            server.push(
                f"bench/{repo.name}", {one.name: one.read_bytes() for one in repo.iterdir()}
            )
        print(json.dumps({"url": server.url}), flush=True)
        for _ in sys.stdin:
            print(json.dumps({"sent": server.sent}), flush=True)


def client(url: str, place: str, repo: str = "") -> None:
    """After a line, downloads ``repo`` from the endpoint ``url``, or else the file at ``url``."""
    for inherited in [name for name in os.environ if name.startswith("HF_")]:
        del os.environ[inherited]
    os.environ.update(HF_ENDPOINT=url, HF_HOME=f"{place}-home", no_proxy="*")
    os.environ["HF_HUB_DISABLE_PROGRESS_BARS"] = "1"
    os.environ["HF_HUB_DISABLE_XET"] = "1"  # the Hub of the benchmark only pretends to have it
    # Imported here: it reads the environment then.
    from huggingface_hub import snapshot_download
    from huggingface_hub.file_download import http_get
    from huggingface_hub.utils._http import get_session

    get_session()  # loads the certificate authorities, which is not what is measured
    print("{}", flush=True)
    sys.stdin.readline()
    if repo:
        place = snapshot_download(repo, cache_dir=place)
    else:
        with open(place, "wb") as file:
            http_get(url, file)
    print(json.dumps({"ended": time.monotonic(), "path": place}), flush=True)


if __name__ == "__main__":
    (hub if sys.argv[1] == "hub" else client)(*sys.argv[2:])
