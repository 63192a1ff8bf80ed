"""Calls to the trackers in the traces of a program that uses OpenTelemetry."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import Any

import pytest
from fake_tracker import FakeTracker
from quick_client import client, publish

from tracker_raft.client.transport import requester
from tracker_raft.errors import NotFound

pytestmark = pytest.mark.full
pytest.importorskip("opentelemetry.sdk")


@pytest.fixture
def provider(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """That of this program. Later tests are not traced."""
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider

    provider = TracerProvider()
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)
    yield provider
    del sys.modules[requester.TRACING_LIBRARY]


def test_a_call_is_a_span_that_leads_to_the_logs(provider: Any) -> None:
    """Broken: a trace ends at the call to the trackers, and nobody knows what to look for there."""
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    exporter = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    own = provider.get_tracer("test")
    with (
        FakeTracker() as one,
        client(one) as tracker,
        own.start_as_current_span("deploy") as outer,
    ):
        publish(tracker)
        with pytest.raises(NotFound):
            tracker.lookup("missing")
    found = {span.name: span for span in exporter.get_finished_spans()}
    assert list(found) == ["p2p open_session", "p2p publish", "p2p lookup", "deploy"]
    calls = [span for span in found.values() if span.name != "deploy"]
    assert {span.parent.span_id for span in calls} == {outer.get_span_context().span_id}
    assert found["p2p publish"].attributes == {requester.SPAN_REQUEST: "1/1"}
    assert found["p2p lookup"].status.status_code.name == "ERROR"
