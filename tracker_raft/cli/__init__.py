"""The cluster commands of ``p2p-cluster``: one module for each, or for
a few; :mod:`group` lists them all.

:mod:`program` loads and suggests commands; :mod:`common` has shared options and error handling.
:mod:`selection` finds the trackers that a command means, :mod:`target` a cluster of ``up``.
:mod:`value_types` has the types of options for sizes, rates and times.
"""
