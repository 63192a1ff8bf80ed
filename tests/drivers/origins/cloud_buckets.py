"""Buckets of the cloud providers, on a local server."""

from __future__ import annotations

from contextlib import closing

import pytest

from origins.storage_server import StorageServer
from peer.origins.files import (
    describe_all,
    read_all,
)
from peer.origins.opening import open_origin
from peer.origins.urls import encoded_url
from tracker_raft.origins.protocol.operations import check_new_url

TOPS = {
    "hf": "hf://org/model/",
    "s3": "s3://bucket/",
    "gs": "gs://bucket/",
    "abfs": "abfs://bucket@account/",
}
PACKAGES = {"s3": "s3fs", "gs": "gcsfs", "abfs": "adlfs"}
BUCKETS = [pytest.param(kind, marks=pytest.mark.full) for kind in PACKAGES]  # slow imports
buckets = pytest.mark.parametrize("store", BUCKETS, indirect=True)


@pytest.fixture
def store(request, monkeypatch):
    with StorageServer(request.param) as store:
        store.top = TOPS[store.kind]
        for name, value in {
            "HF_ENDPOINT": store.url,
            "HF_TOKEN": "dummy",
            "AWS_ENDPOINT_URL": store.url,
            "AWS_ACCESS_KEY_ID": "dummy",
            "AWS_SECRET_ACCESS_KEY": "dummy",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "STORAGE_EMULATOR_HOST": store.url,
            "NO_GCE_CHECK": "true",
            "GCSFS_EXPERIMENTAL_ZB_HNS_SUPPORT": "false",  # that asks a gRPC service
            "AZURE_STORAGE_CONNECTION_STRING": (
                f"AccountName=account;AccountKey=ZHVtbXk=;BlobEndpoint={store.url}/account"
            ),
        }.items():
            monkeypatch.setenv(name, value)
        if store.kind == "hf":
            yield store
            return
        pytest.importorskip(PACKAGES[store.kind])
        import fsspec

        monkeypatch.setitem(fsspec.config.conf, "gs", {"token": "anon"})
        kind = fsspec.get_filesystem_class(store.kind)
        kind.clear_instance_cache()  # they keep the endpoint
        yield store
        kind.clear_instance_cache()


def never(seconds):
    pytest.fail("it was tried again")


def content(typed, pause=never):
    url = check_new_url(encoded_url(typed))
    with closing(open_origin(url, [url])) as origin:
        return {
            file.path: b"".join(read_all(origin, file, 0, file.size, pause))
            for file in describe_all(origin, pause)
        }
