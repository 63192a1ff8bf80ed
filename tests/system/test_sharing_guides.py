"""docs/sharing.md and docs/embedding.md: their examples run in order, from an empty home."""

import json
import os
import re
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest
from ports import free_pair
from processes import python

from peer import Store
from peer.sharing.left_out import DESKTOPS_DIRECTORIES, DESKTOPS_FILES, EDITORS_FILES
from tracker_raft import TrackerNode, new_secret

DOCS = Path(__file__).parents[2] / "docs"


def run_page(page, home, monkeypatch):
    text = (DOCS / page).read_text(encoding="utf-8")
    program = "\n".join(re.findall(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
    free = {first: free_pair() for first in ("700", "701", "702", "703")}
    program = re.sub(r":(70\d)(\d)", lambda one: f":{free[one[1]] + int(one[2])}", program)
    monkeypatch.setenv("HOME", str(home))
    return python("-W", "error", "-c", program, cwd=home, limit_s=170)


@pytest.mark.full
def test_the_guide_to_embedding_runs(own_machine, monkeypatch):
    assert run_page("embedding.md", own_machine, monkeypatch) == "leader\n"


@pytest.mark.full
@pytest.mark.seconds(60)
def test_the_fastapi_example_answers_and_ends_cleanly_when_it_is_removed(own_machine):
    pytest.importorskip("fastapi")
    pytest.importorskip("uvicorn")
    text = (DOCS / "embedding.md").read_text(encoding="utf-8").partition("### With FastAPI")[2]
    (own_machine / "app.py").write_text(text.partition("```py\n")[2].partition("```")[0])
    ports, web, secret = {me: free_pair() for me in "abc"}, free_pair(), new_secret()
    members = {me: f"127.0.0.1:{port + 1}" for me, port in ports.items()}

    def arguments(me):
        own = {"data_dir": str(own_machine / me), "listen": f"127.0.0.1:{ports[me]}"}
        return own | {"members": members, "secret": secret, "http": "off"}

    def ask(method, body=None):
        with suppress(ConnectionError), closing(HTTPConnection("127.0.0.1", web)) as connection:
            connection.request(method, "/files/a/b", body)
            return connection.getresponse().read()
        return None

    env = os.environ | {"ID": "c", "TRACKER": json.dumps(arguments("c"))}
    command = [sys.executable, "-m", "uvicorn", "app:app", "--port", str(web)]
    with (
        TrackerNode("a", **arguments("a")) as node,
        TrackerNode("b", **arguments("b")),
        Store(node, own_machine / "a-files", name="uploads") as store,
        subprocess.Popen(command, cwd=own_machine, env=env, stderr=subprocess.PIPE) as server,
    ):
        try:
            node.wait_ready(50)
            while (found := ask("PUT", b"text")) is None and server.poll() is None:
                time.sleep(0.05)
            assert found == b"1"
            assert ask("GET") == store.read("a/b") == b"text"
            node.client.remove_node("c")
            assert b"Application shutdown complete" in server.communicate(timeout=50)[1]
        finally:
            server.kill()


@pytest.mark.full
def test_the_guide_to_sharing_runs(own_machine, monkeypatch):
    (own_machine / "reports").mkdir()
    (own_machine / "reports/q1.txt").write_text("good")
    assert run_page("sharing.md", own_machine, monkeypatch).split()[-1] == "4"
    assert (own_machine / "Downloads/Reports/q1.txt").read_text() == "good"
    assert (own_machine / "copy/q2.txt").read_text() == "better"


def test_the_manual_names_each_file_of_editors_and_desktops_that_is_left_out():
    text = (DOCS / "shares.md").read_text(encoding="utf-8").replace("\\r", "\r")
    left_out = *EDITORS_FILES, *DESKTOPS_FILES, *DESKTOPS_DIRECTORIES
    assert [one for one in left_out if f"`{one}`" not in text] == []
