"""The calls that a peer makes, without those of operators, the fleet and origins."""

from tracker_raft.client.calls.publishing import PublishingCalls


class CoreClient(PublishingCalls):
    """Reads, publishes and tags names. A :class:`~tracker_raft.TrackerClient` is one.

    The core of ``peer`` knows its client only by this type, so it cannot call the other parts. A
    command that only fetches makes this class, and loads no other calls.
    """
