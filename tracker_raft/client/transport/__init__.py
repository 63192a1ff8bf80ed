"""Brings one call to a live tracker, and lets each write run once however often it is sent.

A call passes these modules on its way to the socket:

1. :mod:`.requester` makes its attempts. Read it first. :mod:`.call` holds the state of the call,
   and :mod:`.request_session` numbers it if it is a write. :mod:`.old_trackers` refuses a cluster
   that would ignore some of its arguments.
2. :mod:`.rotation` selects the tracker, and :mod:`.breaker` avoids those that have failed.
3. :mod:`.connections` keeps the connections that the client needs, and :mod:`.dial` opens them.
4. :mod:`.connection` carries many requests at once over a :mod:`.stream`. :mod:`.traffic` tells
   their kinds apart.

These decide how long it waits:

* :mod:`.deadline` limits the whole call, and :mod:`.interruption` ends its waits early.
* :mod:`.timeouts` limits one attempt, and :mod:`.liveness` decides when it pings.
* :mod:`.pacing` slows background loops down during an outage.

These help after a failure:

* :mod:`.clocks` reads a tracker's clock when the dates of a certificate are refused.
* :mod:`.outages` serves the loops that outlast a failed call.
"""
