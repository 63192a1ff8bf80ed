"""Results become JSON, also in a web framework."""

from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tracker_raft import Address, Level
from tracker_raft.support.as_json import AsJson, HexBytes, json_ready


@dataclass(frozen=True, slots=True)
class Inner(AsJson):
    id: HexBytes


@dataclass(frozen=True, slots=True)
class Outer(AsJson):
    inner: tuple[Inner, ...]
    path: Path
    level: Level
    time: datetime


OUTER = Outer((Inner(HexBytes(b"\xff")),), Path("a"), Level.LOCAL, datetime(2020, 1, 2, tzinfo=UTC))
DATA = {"inner": [{"id": "ff"}], "path": "a", "level": "local", "time": "2020-01-02T00:00:00+00:00"}


def test_each_kind_of_field_has_a_form():
    assert OUTER.to_dict() == DATA
    assert json_ready({b"\x01": Address("h", 1)}) == {"01": "h:1"}
    with pytest.raises(TypeError, match="object has no form in JSON"):
        json_ready(object())


@pytest.mark.full
def test_fastapi_and_pydantic_write_the_same_json():
    encoders, pydantic = pytest.importorskip("fastapi.encoders"), pytest.importorskip("pydantic")
    assert encoders.jsonable_encoder(OUTER) == DATA
    adapter = pydantic.TypeAdapter(Outer)
    assert adapter.dump_python(adapter.validate_python(OUTER), mode="json") == DATA
    assert adapter.json_schema(mode="serialization")["type"] == "object"
