"""A dataclass with former keywords is still completed only when that is needed."""

import dataclasses
import inspect
from unittest.mock import patch

import pytest

from peer.limits import PeerLimits
from tracker_raft.support import deprecated
from tracker_raft.support.structs import dataclass


def new_class():
    @deprecated.keywords(kept="resumed")
    @dataclass(frozen=True, slots=True)
    class Result:
        resumed: int = 0

    return Result


def test_present_keywords_compile_nothing():
    with patch.object(dataclasses, "dataclass", wraps=dataclasses.dataclass) as compiles:
        assert new_class()(resumed=3).resumed == 3
    assert compiles.call_count == 0


@pytest.mark.parametrize("earlier", [0, 1, 100])
def test_a_former_keyword_warns_its_caller_after_any_number_of_instances(earlier):
    result = new_class()
    for number in range(earlier):
        result(number)
    with pytest.warns(DeprecationWarning, match=r"Result\(kept=\)") as warned:
        assert result(kept=3).resumed == 3
    assert [one.filename for one in warned] == [__file__]


def test_the_signature_has_the_former_keyword():
    assert [*inspect.signature(new_class()).parameters] == ["resumed", "kept"]


def test_a_former_limit_warns_its_caller():
    with pytest.warns(DeprecationWarning, match="PeerLimits") as warned:
        assert PeerLimits(run_s=1.0, patience_s=9).former == {"run_s": 1.0}
    assert [one.filename for one in warned] == [__file__] * 2
