"""Offers the fleet's operations as methods of the client, with one module for each subject.

* Hosts: :mod:`.placements` says what they should have and how far they are, and :mod:`.copies`
  what they hold.
* Rollouts: :mod:`.turns` reads and retries their switches, and :mod:`.steering` skips a host or
  goes back. :mod:`.releases` reads their history.

The methods import the logic of waits and undos when they need it.
"""
