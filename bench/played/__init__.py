"""``agents``: one process plays thousands of hosts against real trackers. The hosts move no files.

The played side: :mod:`host` holds the conversation of an agent that runs a server, with
:mod:`presence` for its leases, :mod:`copies` for its reports of copies, and :mod:`server` for its
fetches and switches. :mod:`caller` fails over as the real client does, :mod:`links` keeps its
connections, and :mod:`link` is one of them. :mod:`loop` runs the hosts, :mod:`tally` counts, and
:mod:`stage` is their process.

The measuring side: :mod:`trackers` runs the trackers under :mod:`probe`, whose files :mod:`records`
reads. :mod:`keys` enrols the hosts. :mod:`phases` leads a fleet through a run, :mod:`figures` is
what a phase has cost, and :mod:`command` prints that.

``tests/system/fleet/test_played_hosts.py`` compares a played host's requests with those of a real
agent.
"""
