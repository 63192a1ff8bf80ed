"""Repositories of the Hub, as people type them."""

import pytest

from peer.transfer.origin.hub import HubPath
from tracker_raft.protocol.placed_repos import from_browser, repo_name, repo_url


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
