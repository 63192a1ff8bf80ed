"""The commands ``agent``, ``push``, ``path`` and ``store``. :mod:`peer.cli.group` lists them.

Each has the module of its name. :mod:`.background` has ``agent --detach`` and ``--stop``, and
:mod:`.store_reasons` gathers why each stored version stays. :mod:`.options` has ``--store``.

Other modules add the fleet's share to a command of the core:

* :mod:`.doctor` checks this host's agent.
* :mod:`.names` tells ``ls`` and ``rm`` of releases and placements.
* :mod:`.store_layouts` tells ``uninstall`` which entries of a store are ours, and
  :mod:`.last_copies` asks the trackers what would be lost with it, or with ``store rm``.
"""
