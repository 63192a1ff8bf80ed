"""Repositories of the Hub and images, as people type them."""

import pytest

from peer.origins.hub import HubPath
from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.placed_repos import (
    from_browser,
    placed_name,
    repo_name,
    repo_url,
)

DIGEST = "sha256:" + "ab" * 32


@pytest.mark.parametrize(
    ("page", "url"),
    [
        ("org/model", "org/model"),
        ("gpt2", "gpt2"),
        ("gpt2/tree/v1", "gpt2@v1"),
        ("org/model/?library=transformers#usage", "org/model"),
        ("org/model/tree/main/", "org/model"),
        ("org/model/tree/refs%2Fpr%2F3/onnx", "org/model@refs%2Fpr%2F3/onnx"),
        ("org/model/resolve/main/a%20b.bin?download=true", "org/model/a%20b.bin"),
        ("datasets/org/set/blob/v2/tree/x", "datasets/org/set@v2/tree/x"),
    ],
)
def test_a_page_names_its_files(page, url):
    assert from_browser(f"https://huggingface.co/{page}") == f"hf://{url}"


@pytest.mark.parametrize(
    "text",
    [
        "models/a@stable",
        "hf://org/model",
        "https://example.org/org/model",
        "https://huggingface.co/org/model/discussions/3",
    ],
)
def test_other_text_stays(text):
    assert from_browser(text) == text


@pytest.mark.parametrize("path", ["a b", "a%20b"])
def test_a_path_selects_in_either_spelling(path):
    at = HubPath.parse(repo_url(repo_name(f"hf://org/model/{path}")))
    assert [one for one in ("a b", "a b/c", "a bc", "a") if at.has(one)] == ["a b", "a b/c"]


@pytest.mark.parametrize(
    ("typed", "url"),
    [
        ("oci://docker.io/nginx", "docker.io/library/nginx:latest"),
        ("oci://Index.Docker.io/library/nginx:1/", "docker.io/library/nginx:1"),
        ("docker://nginx:1.27", "docker.io/library/nginx:1.27"),
        ("docker://org/app", "docker.io/org/app:latest"),
        ("docker://localhost:5000/app:v3", "localhost:5000/app:v3"),
        (f"oci://ghcr.io/org/app:1@{DIGEST}", f"ghcr.io/org/app@{DIGEST}"),
    ],
)
def test_an_image_has_one_name(typed, url):
    assert repo_url(placed_name(typed)) == f"oci://{url}"
    assert placed_name(f"oci://{url}") == placed_name(typed)


@pytest.mark.parametrize(
    ("typed", "cure"),
    [
        ("oci://redis:7", "such as oci://docker.io/redis:7"),
        ("oci://ghcr.io", "oci://REGISTRY/REPO"),
        ("oci://bucket@space/a", "publish NAME --origin"),
        ("oci://ann:secret@ghcr.io/a", "its own login"),
        ("oci://ghcr.io/Org/a", "lower-case"),
        ("oci://ghcr.io/a@stable", "A tag follows ':'"),
        ("oci+http://host/a", "setting 'origins'"),
    ],
)
def test_a_wrong_image_gets_its_cure(typed, cure):
    with pytest.raises(BadRequest, match=cure) as refused:
        placed_name(typed)
    assert "secret" not in str(refused.value)
