"""The public functions, such as ``share`` and ``fetch``. Each call creates its own peer.

* :mod:`.fetching` has ``fetch`` and ``list_files``, and :mod:`.functions` has the others.
* :mod:`.settings` has the settings of that peer, which all of them take.
* :mod:`.sending` has ``send`` and ``receive``, which need no cluster and take no settings.

:mod:`peer.fleet.api` and :mod:`peer.origins.api` have the calls that most programs never load.
"""
