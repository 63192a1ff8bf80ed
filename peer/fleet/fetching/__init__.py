"""Lets :mod:`peer.fetching` use the store and the agent of this host.

* :mod:`.host` says what this host has stored and bound, and :mod:`.short_ids` completes a short id
  from that. :mod:`.lapsed_links` decides whether the link of an ended agent still gives the answer.
* :mod:`.through_agent` replaces a download by a copy from the store, which the agent fills.
  :mod:`.early_copy` lets the copy of many files keep pace with the agent.
* A program that reads one file in place gets it from the store (:mod:`.stored_file`), or from the
  agent while it arrives (:mod:`.agent_file`).
* :mod:`.keeping` stores the files that an agent has read on demand.
* :mod:`.bad_releases` warns if a fetched version has halted or was undone.
"""
