"""Real S3 clients, unchanged, with the variables that ``agent --s3`` prints."""

import json
import os
import random
import re
import shutil
import struct
import subprocess
import sys
from contextlib import ExitStack
from importlib.util import find_spec

import pytest
from fleet.agent_world import socket_directory
from peer_limits import command_line

from peer import Peer
from tracker_raft.cluster.local import Cluster

pytestmark = pytest.mark.usefixtures("own_machine")

HEAD = json.dumps({"w": {"dtype": "U8", "shape": [20_000_000], "data_offsets": [0, 20_000_000]}})
WEIGHTS = struct.pack("<Q", len(HEAD)) + HEAD.encode() + random.Random(1).randbytes(20_000_000)
FILES = {"config.json": b"{}", "model.safetensors": WEIGHTS, "empty": b"", "d/é +%41&<.txt": b"x"}
START = """
import os, pathlib, pytest
def files(top):
    top = pathlib.Path(top)
    return {str(one.relative_to(top)): one.read_bytes() for one in top.rglob("*") if one.is_file()}
FILES, TOP, WEIGHTS = files("model"), "team/llm@stable/", "model.safetensors"
"""
CLIENTS = {
    "boto3": """
import boto3, urllib.request
s3, key = boto3.client("s3"), {"Bucket": "p2p", "Key": TOP + WEIGHTS}
def code(call, **options):
    with pytest.raises(s3.exceptions.ClientError) as caught:
        call(**{**key, **options})
    return caught.value.response["Error"]["Code"]
assert [one["Name"] for one in s3.list_buckets()["Buckets"]] == ["p2p"]
assert s3.head_bucket(Bucket="p2p")["BucketRegion"] == "us-east-1"
assert s3.get_bucket_location(Bucket="p2p")["LocationConstraint"] is None
for call in ("list_objects", "list_objects_v2"):
    options = {"Bucket": "p2p", "Prefix": TOP, "PaginationConfig": {"PageSize": 1}}
    pages = s3.get_paginator(call).paginate(**options)
    listed = [(one["Key"], one["Size"]) for page in pages for one in page["Contents"]]
    assert listed == sorted((TOP + path, len(data)) for path, data in FILES.items())
    whole = s3.get_paginator(call).paginate(**options, Delimiter="/").build_full_result()
    assert (whole["CommonPrefixes"], len(whole["Contents"])) == ([{"Prefix": TOP + "d/"}], 3)
for path, data in FILES.items():
    s3.download_file("p2p", TOP + path, "copy")
    assert pathlib.Path("copy").read_bytes() == data
head = s3.head_object(**key)
assert code(s3.get_object, IfNoneMatch=head["ETag"]) == "304"
assert code(s3.get_object, IfModifiedSince=head["LastModified"]) == "304"
assert code(s3.get_object, IfMatch='"other"') == "PreconditionFailed"
assert code(s3.get_object, Key=TOP + "none") == "NoSuchKey"
assert code(s3.get_object, Bucket="other") == "NoSuchBucket"
assert code(s3.put_object, Body=b"x") == code(s3.delete_object) == "AccessDenied"
assert code(s3.create_multipart_upload) == "AccessDenied"
assert urllib.request.urlopen(s3.generate_presigned_url("get_object", key)).read() == FILES[WEIGHTS]
""",
    "s3fs": """
import s3fs
fs = s3fs.S3FileSystem()
assert fs.ls("p2p/team") == ["p2p/team/llm"] and fs.isdir("p2p/" + TOP + "d")
assert fs.cat_file("p2p/" + TOP + WEIGHTS, start=9, end=99) == FILES[WEIGHTS][9:99]
fs.get("p2p/" + TOP, "copy", recursive=True)
assert files("copy") == FILES and not fs.exists("p2p/" + TOP + "none")
with pytest.raises(PermissionError):
    fs.pipe_file("p2p/new", b"x")
""",
    "pyarrow": """
from pyarrow import fs
s3 = fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT_URL"])
found = s3.get_file_info(fs.FileSelector("p2p/" + TOP, recursive=True))
read = {one.path: s3.open_input_file(one.path).read() for one in found if one.is_file}
assert read == {"p2p/" + TOP + path: data for path, data in FILES.items()}
kinds = [one.type for one in s3.get_file_info(["p2p/" + TOP + "d", "p2p/" + TOP + "none"])]
assert kinds == [fs.FileType.Directory, fs.FileType.NotFound]
""",
    "runai_model_streamer_s3": """
import safetensors.torch, torch
from runai_model_streamer import SafetensorsStreamer, list_safetensors
with SafetensorsStreamer() as streamer:
    streamer.stream_files(list_safetensors("s3://p2p/" + TOP))
    got = {name: tensor.clone() for name, tensor in streamer.get_tensors()}
expected = safetensors.torch.load(FILES[WEIGHTS])
assert got.keys() == expected.keys() and all(torch.equal(got[one], expected[one]) for one in got)
print(len(got), "tensors")
""",
}


@pytest.fixture
def run(tmp_path):
    """Publishes ``files``, starts an agent, and runs a command. Returns its output."""

    def run(*command, files=FILES):
        for path, data in files.items():
            (tmp_path / "model" / path).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / "model" / path).write_bytes(data)
        foreign = re.compile(r"AWS_|RCLONE_|\w+_proxy$", re.IGNORECASE)
        environment = {key: one for key, one in os.environ.items() if not foreign.match(key)}
        with ExitStack() as ends:
            cluster = ends.enter_context(Cluster.up(1, data_dir=tmp_path / "trackers"))
            giver = ends.enter_context(Peer(cluster.endpoints, agent=False))
            giver.share(tmp_path / "model", "team/llm")
            giver.client.tag("team/llm", "stable", 1)
            place = "--store", tmp_path / "store", "--trackers", ",".join(cluster.endpoints)
            socket = ends.enter_context(socket_directory()) / "agent"
            agent = subprocess.Popen(
                command_line("agent", "--s3", "0", *place),
                env={**environment, "P2P_AGENT": str(socket)},
                stdout=subprocess.PIPE,
                text=True,
            )
            ends.enter_context(agent)
            ends.callback(agent.terminate)
            said = "".join(iter(lambda: agent.stdout.readline() or None, "serving; Ctrl-C stops\n"))
            environment |= {"HOME": str(tmp_path), **dict(re.findall(r"export (\w+)=(.*)", said))}
            assert environment["AWS_ENDPOINT_URL"].startswith("http://127.0.0.1:")
            assert environment["AWS_EC2_METADATA_DISABLED"] == "true"
            done = subprocess.run(
                command, env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=240
            )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


def script(client):
    if find_spec(client) is None:  # not imported: their threads would stay in this process
        pytest.skip(f"{client} is not installed")
    return sys.executable, "-c", START + CLIENTS[client]


@pytest.mark.full
@pytest.mark.parametrize("client", CLIENTS)
def test_a_library_reads_a_name_that_this_host_lacks(run, client):
    run(*script(client))


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("rclone"), reason="rclone is not installed")
def test_rclone_copies_a_name(run, tmp_path):
    remote = '--s3-provider Other --s3-env-auth --s3-endpoint "$AWS_ENDPOINT_URL"'
    run("sh", "-c", f"rclone copy {remote} :s3:p2p/team/llm@stable copy")
    copies = [one for one in (tmp_path / "copy").rglob("*") if one.is_file()]
    assert {str(one.relative_to(tmp_path / "copy")): one.read_bytes() for one in copies} == FILES


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_streamer_loads_the_tensors_of_a_real_model(run, tmp_path):
    """Needs the Hub."""
    command, name = script("runai_model_streamer_s3"), "model.safetensors"
    fetch = "import huggingface_hub as h, sys; h.hf_hub_download(*sys.argv[1:], local_dir='hub')"
    model = "sentence-transformers/all-MiniLM-L6-v2"
    subprocess.run([sys.executable, "-c", fetch, model, name], cwd=tmp_path, check=True)
    assert "104 tensors" in run(*command, files={name: (tmp_path / "hub" / name).read_bytes()})
