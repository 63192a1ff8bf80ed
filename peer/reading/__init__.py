"""The one verified reader, behind ``peer.open`` and every gateway.

* :mod:`reader`: resolves a name, lists it and opens its files; read it first. :mod:`references`
  decodes paths, and :mod:`lookups` resolves their names, a few at a time.
* :mod:`index`: finds and lists the files of a content.
* :mod:`file`: an open file, which hashes what its source has. :mod:`pieces` does that in limited
  memory, and :mod:`file_object` adds a position.
* :mod:`sources`: the store, and a fetch into it. :mod:`on_demand`: peers, for the rest.
"""
