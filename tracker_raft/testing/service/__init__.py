"""Runs a user's own command as a cluster, so that the faults reach a service that embeds trackers.

An *instance* is one run of the command, with all the processes that it starts, and one directory.

In the test's process:

* :mod:`.cluster` has ``ServiceCluster``, and :mod:`.nemeses` the faults that only a service has.
* :mod:`.command` decides what an instance is started with, and :mod:`.group` starts it.
* :mod:`.processes` signals instances, and notices when one ends. :mod:`.family` finds all the
  processes of one.
* :mod:`.network` cuts and delays the links between instances.

In other processes:

* :mod:`.proxy` carries the library's connections between instances.
* :mod:`.inside` makes an instance dial through that proxy, and :mod:`.disk` makes its disk obey the
  test. Importing the library runs both if ``P2P_TEST_INSTANCE`` is set, and that is the only seam.
"""
