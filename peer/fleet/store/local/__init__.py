"""Lets the programs of a host use its store without a tracker and without the agent.

* :mod:`location`: finds the store; :mod:`places` records directories for ``uninstall``
* :mod:`bindings`: what each name meant when it was last verified
* :mod:`binding_files`: where bindings are written, also while the store cannot be
* :mod:`versions`: the stable path of each stored content
* :mod:`trees`: compares such a path with its manifest, and mends it
* :mod:`links`: the paths of placed names, ``DIR/NAME@TAG``
* :mod:`link_history`: the last versions of each link, and whether jobs follow it
* :mod:`holder`: the peer id of the store's agent
* :mod:`journal`: how far each name with a switch command has come
* :mod:`linked`: whether a destination consists of links to the store
* :mod:`directory`: the directory of the paths, and who may read it

:mod:`peer.fetching.resolver` decides when a binding is used, and :mod:`peer.fleet.agent.paths`
keeps the paths up to date.
"""
