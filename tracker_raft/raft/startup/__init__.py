"""Loads, verifies and bootstraps a tracker's data directory.

* :mod:`load`: reads it when a node starts
* :mod:`stored_members`: lets what it has stored outrank the options
* :mod:`unused`: finds out whether a cluster has used it, and renames the cluster of one that is not
* :mod:`verify`: checks it and changes nothing
* :mod:`bootstrap`: writes the first state of a new cluster
* :mod:`data_directory`: locks it, and reads its cluster and whether its node was removed
* :mod:`emptiness`: says whether it is empty
"""
