"""Finds the bases of deltas that a seeder does not serve (:mod:`peer.transfer.delta`).

:mod:`.host_store` looks among the :mod:`.pushed_files`, and in the agent's store.
"""
