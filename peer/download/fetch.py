"""The former name of :class:`peer.download.request.ResolvedRequest`."""

from peer.download.request import ResolvedRequest

Wanted = ResolvedRequest
