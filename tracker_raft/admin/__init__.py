"""Tools that operators run beside the trackers. No write and no election depends on this package.

* :mod:`.monitoring` serves a tracker's health, metrics and live page over HTTP.
* :mod:`.doctor` checks a machine and a cluster, and says what to do about each problem.
* :mod:`.backup` saves the replicated state, and founds a new cluster from it.
* :mod:`.kubernetes` has the commands of the chart's containers.
"""
