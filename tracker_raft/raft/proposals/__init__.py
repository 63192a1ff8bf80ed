"""Writes and reads on their way into the log and back.

A write passes these modules:

1. :mod:`queue` holds it until it is answered, as a record of :mod:`pending`. :mod:`admission`
   limits how many may be under way.
2. :mod:`proposals` hands it on in the next step. A leader packs all that wait into one entry, with
   the time of :mod:`logical_clock`.
3. On a follower, :mod:`forwarding` sends it to the leader's queue instead, and brings the answer
   back.

:mod:`write_log` logs slow writes. :mod:`read_index` has the linearizable reads (Raft thesis, 6.4).
"""
