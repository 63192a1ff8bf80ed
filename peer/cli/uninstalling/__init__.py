"""The command ``uninstall``.

* :mod:`command`: lists, warns, asks and removes.
* :mod:`survey`: finds everything that this user has on this machine.
* :mod:`items`: a group of files that are ours; measures and removes it.
* :mod:`layouts`: which entries of a cluster or a user directory are ours.
  :mod:`peer.fleet.cli.store_layouts` and :mod:`peer.gateways.cli.hub_links` say that for a store
  and for a Hugging Face cache.
* :mod:`peer.fleet.cli.last_copies`: asks the trackers what would be lost.
* :mod:`remains`: what the command leaves, and how to remove that.

Rules
-----
* A record or an option only says where to look. An entry is removed only if it has a name that we
  give, in a directory that belongs to this user.
* A directory that the user may have chosen is removed only once it is empty.
* No link inside such a directory is followed, and no file's mode changes.
"""
