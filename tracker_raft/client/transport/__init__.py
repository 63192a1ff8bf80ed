"""Brings one call to a live tracker, and lets each write run once however often it is sent.

* :mod:`.requester` makes the attempts of a call. Read it first.
* :mod:`.call` holds the state of a call, :mod:`.deadline` its time limit, and :mod:`.interruption`
  ends its waits early.
* :mod:`.request_session` numbers the writes.
* :mod:`.rotation` selects the next tracker, :mod:`.breaker` avoids those that have failed, and
  :mod:`.timeouts` decides how long an attempt waits.
* :mod:`.pacing` slows background loops down during an outage.
* :mod:`.dial` opens connections, and :mod:`.connections` keeps those that the client needs.
* :mod:`.clocks` reads a tracker's clock when the dates of a certificate are refused.
* :mod:`.connection` carries many requests at once over a :mod:`.stream`. :mod:`.traffic` tells
  their kinds apart, and :mod:`.liveness` decides when to ping.
* :mod:`.known_trackers` shares the addresses of new trackers within a client.
* :mod:`.outages` serves the loops that outlast a failed call.
* :mod:`.spans` reports calls to OpenTelemetry.
"""
