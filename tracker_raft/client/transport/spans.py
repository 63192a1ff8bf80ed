"""Calls as spans of OpenTelemetry, in programs that use it.

Such a program has loaded the library, so nothing is imported here, and others pay for a look into a
dictionary. A span belongs to the caller's trace by the context of the thread.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from tracker_raft.client.transport.call import Call, Reply

LIBRARY = "opentelemetry.trace"
REQUEST = "p2p.request"
"""The attribute with the id of the request, as the trackers log it."""


def traced(work: Callable[[Call], Reply], call: Call) -> Reply:
    """Return ``work(call)``, and run it in a span if the program uses OpenTelemetry."""
    library = sys.modules.get(LIBRARY)
    if library is None:
        return work(call)
    tracer = library.get_tracer("tracker_raft")
    with tracer.start_as_current_span(
        f"p2p {call.operation.op}", kind=library.SpanKind.CLIENT
    ) as span:
        try:
            return work(call)
        finally:
            span.set_attribute(REQUEST, call.request)
