"""Runs one tracker inside a program. The command ``node`` is one such program.

* :mod:`.tracker` puts the parts of a tracker together, on an event loop.
* :mod:`.tracker_node` has :class:`~tracker_raft.TrackerNode`, which gives it a thread.
* :mod:`.environment` reads its settings from the variables of the command.
* :mod:`.options` turns the settings into a configuration, and refuses unsafe ones.
* :mod:`.listening` decides where to listen when a name hides a loopback address.
* :mod:`.first_identity` makes or fetches the tracker's certificate before its first start.
* :mod:`.joining` finds the cluster that the tracker joins, and adds the tracker to it.
* :mod:`.acceptance` judges the refusals of other trackers, and says what ends them.
* :mod:`.displacement` withdraws a tracker that has founded a second cluster by mistake.
* :mod:`.loop` is the event loop of that thread.

Nothing here changes the process: its signals, collector, limits and logging belong to the program.
"""
