"""Writes and reads on their way into the log and back.

Start with :mod:`proposals`, the facade, then:

* :mod:`queue`: operations that wait, and their answers; :mod:`pending`: one of them
* :mod:`admission`: how many may be under way
* :mod:`proposer`: the leader packs them into entries; :mod:`logical_clock`: the time they carry
* :mod:`forwarding`: a follower sends them to the leader
* :mod:`write_log`: log lines about slow writes
* :mod:`read_index`: linearizable reads (Raft thesis, 6.4)
"""
