"""Offers the fleet's operations as methods of the client, with one module for each subject.

* Hosts: :mod:`.placements` says what they should have and how far they are, and :mod:`.copies`
  what they hold.
* Pushes: :mod:`.staging` has their steps.
* Rollouts: :mod:`.turns` asks for the permission to switch, and :mod:`.steering` skips a host or
  goes back. :mod:`.releases` reads their history.

A client loads each module at the first use of its methods. Those import the logic of waits and
undos when they need it.
"""
