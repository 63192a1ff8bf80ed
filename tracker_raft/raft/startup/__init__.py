"""Loads, verifies and bootstraps a tracker's data directory.

* :mod:`load`: reads it when a node starts
* :mod:`verify`: checks it and changes nothing
* :mod:`bootstrap`: writes the first state of a new cluster
* :mod:`data_directory`: locks it, and reads its cluster and whether its node was removed
"""
