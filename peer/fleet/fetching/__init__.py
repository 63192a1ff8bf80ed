"""Lets :mod:`peer.fetching` and :mod:`peer.reading` use the store and the agent of this host.

The first two modules implement the interfaces of those packages. They load the others only on a
host that has an agent or a store.

* :mod:`.host` says what this host has stored and bound, as a :mod:`.found_store` shows it.
  :mod:`.lapsed_links` decides whether the link of an ended agent still gives the answer.
  :mod:`.tracker_silence` records since when the trackers have not answered this host.
* :mod:`.source` decides whether the agent or the store delivers a content or a file.
* :mod:`.through_agent` replaces a download by a copy from the store, which the agent fills.
  :mod:`.early_copy` lets the copy of many files keep pace with the agent.
* :mod:`.stored_path` finds the path of a version in the store, and :mod:`.locating` the version.
* A program that reads one file in place gets it from the store (:mod:`.stored_file`), or from the
  agent while it arrives (:mod:`.agent_file`).
* :mod:`.keeping` stores the files that an agent has read on demand.
* :mod:`.bad_releases` warns if a fetched version has halted or was undone. Every fetch asks it.
"""
