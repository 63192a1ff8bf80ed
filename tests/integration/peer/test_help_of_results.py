"""help() explains each field of what a public call returns, and a result becomes JSON."""

import dataclasses
import json
import pydoc
import re

import pytest
from result_types import is_record, own_fields, properties_of, public_classes

from peer import Peer, Progress
from tracker_raft import Cluster, TrackerClient
from tracker_raft.protocol.files import Lookup

pytestmark = pytest.mark.full

UNITS = {
    r"(^|_)bytes_s$": r"bytes.* per second",
    r"(?<!bytes)_s$": r"\bseconds?\b",
    r"_ms$": r"\bmilliseconds\b",
    r"(^|_)(bytes|size)$": r"(?i)\bbytes\b",
}
"""What the explanation of a field must say, by a pattern of the field's name."""
WITHOUT_TO_DICT = {
    "programs make them": "Address ClientConfig NameCommand NewFile PeerLimits Settings",
    "they hold any value of a test": "Counterexample FaultInterval TimedOperation Verdict",
    "they are rows of Observations": "Answer PlacedWrite Transfer Usage",
    "they follow from a Manifest": "Run Span",
}


def explained_by_help(cls):
    """Return the text of each field, as help() prints it before the methods."""
    text = re.sub(r"(?m)^ \|  ?", "", pydoc.plain(pydoc.render_doc(cls)))
    section = re.search(r"(?m)^Attributes:((?:\n    .*\S.*)+)", text)
    found = re.findall(r"(?m)^    (\w+): (.*(?:\n     .*)*)", section[1] if section else "")
    return [(name, " ".join(words.split())) for name, words in found]


def test_the_search_finds_nested_and_unexported_results_and_those_of_callbacks():
    wanted = "Change Fetched LastElection NodePlace Progress RolloutHost Step Usage VersionFile"
    assert set(wanted.split()) <= {cls.__name__ for cls in public_classes()}


def test_help_explains_each_field_once_and_no_other():
    """Broken: a user must read the source to learn what a result says."""
    found = {cls: sorted(name for name, _ in explained_by_help(cls)) for cls in public_classes()}
    wrong = {cls: names for cls, names in found.items() if names != sorted(own_fields(cls))}
    assert not wrong, {cls: {*names} ^ {*own_fields(cls)} for cls, names in wrong.items()}


def test_help_says_the_unit_of_a_field_and_what_none_means():
    lacking = []
    for cls in public_classes():
        annotations = own_fields(cls)
        for name, text in explained_by_help(cls):
            wanted = [words for pattern, words in UNITS.items() if re.search(pattern, name)]
            wanted += [r"\bNone\b"] * bool(re.search(r"\| None\]?$", annotations.get(name, "")))
            lacking += [(cls.__name__, name, one) for one in wanted if not re.search(one, text)]
    assert lacking == []


def test_help_explains_each_property():
    every = [(cls, name) for cls in public_classes() for name in properties_of(cls)]
    assert len(every) > 50, "the search misses properties"
    assert [(cls, name) for cls, name in every if not getattr(cls, name).__doc__] == []


def test_each_result_has_to_dict():
    lacking = {one for one in public_classes() if is_record(one) and not hasattr(one, "to_dict")}
    assert {cls.__name__ for cls in lacking} == set(" ".join(WITHOUT_TO_DICT.values()).split())


def test_real_results_become_json(tmp_path):
    (tree := tmp_path / "tree").mkdir()
    (tree / "weights").write_bytes(b"weights")
    (tree / "link").symlink_to("weights")
    with (
        Cluster.up(1) as cluster,
        TrackerClient(cluster) as client,
        Peer(cluster) as giver,
        Peer(cluster) as taker,
    ):
        client.create_namespace("models")
        shared = giver.share(tree, "models/a")
        results = {
            "resolved": taker.resolve("models/a"),
            "manifest": taker.list_files("models/a"),
            "found": taker.find_files(match="weights"),
            "progress": Progress(1, 7, 1, 0.5),
            "publishers": client.sign_publishers("models"),
            "reply": client.call(Lookup("models/a")),
            "report": cluster.reports()[0],
            "layout": cluster.layout,
        }
    data = json.loads(json.dumps({name: one.to_dict() for name, one in results.items()}))
    for name, one in results.items():
        assert {*data[name]} == {field.name for field in dataclasses.fields(one)} - {"pieces"}
    assert data["resolved"]["content"] == data["resolved"]["record"]["content"]
    assert data["resolved"]["content"] == str(shared.content)
    assert data["manifest"]["links"] == [{"path": "link", "target": "weights"}]
    assert data["found"]["files"][0]["path"] == "weights"
    assert data["publishers"]["signature"]["version"] == 1
    assert data["report"]["place"] == data["layout"]["nodes"][0]
