"""Changing the members: :mod:`leader` decides and proposes, :mod:`applier` puts the configuration
into force on every node, and :mod:`history_keeper` founds a cluster and keeps strangers out."""
