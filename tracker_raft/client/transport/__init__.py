"""Brings one call to a live tracker, and lets each write run once however often it is sent.

* :mod:`.requester` makes the attempts of a call. Read it first.
* :mod:`.call` holds the state of a call, :mod:`.deadline` its time limit, and :mod:`.interruption`
  ends its waits early.
* :mod:`.request_session` numbers the writes.
* :mod:`.rotation` selects the next tracker, :mod:`.breaker` avoids those that have failed, and
  :mod:`.patience` decides how long an attempt waits.
* :mod:`.dial` opens connections, and :mod:`.connection` pools them.
* :mod:`.known_trackers` shares the addresses of new trackers within a client.
* :mod:`.outages` serves the loops that outlast a failed call.
* :mod:`.spans` reports calls to OpenTelemetry.
"""
