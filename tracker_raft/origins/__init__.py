"""The trackers' side of origins and mirrors. The core never imports it.

An *origin* is a URL from which peers read the files of a name (:mod:`peer.origins`). A *mirror* is
a gateway that fetches from the Hugging Face Hub or a registry (:mod:`peer.gateways`).

* :mod:`.protocol` declares the operations, :mod:`.machine` has their replicated table, and
  :mod:`.client` their methods of ``TrackerClient``. Peers use :mod:`.reading_client`.
* :mod:`.server` takes the reports of the agents' mirrors, and :mod:`.mirror_counts` adds them up
  for the live page.
* :mod:`.shared_layers` keeps the private layers that agents exchange from other readers.
"""
