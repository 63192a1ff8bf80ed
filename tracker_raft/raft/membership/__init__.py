"""Tracks who the cluster's members are, and which other nodes are trusted. Pure.

* :mod:`configuration`: a list of members, and the log entry that holds it
* :mod:`members`: the configuration in force, read from the log as it grows
* :mod:`attested`: configurations that other nodes show, and their proof
* :mod:`identity`: the hello between trackers
* :mod:`history`: what a tracker states about its log's origin; :mod:`stored_history` keeps it
* :mod:`refusals`: why a tracker is not linked
* :mod:`known_identities`: the storage ids of other nodes, kept on disk
* :mod:`checked_files`: the form of the files that keep those ids and the history
"""
