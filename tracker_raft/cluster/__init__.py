"""Clusters of tracker processes on this machine, with fault injection.

In the order to read it:

* :mod:`local`: :class:`Cluster`, its methods and its faults
* :mod:`launch`: starts the nodes of a cluster, and undoes a failed start; :mod:`growth`: adds and
  removes nodes; :mod:`supervise`: when to restart a node. Pure
* :mod:`identities`: certificates for the nodes of a cluster with identity
* :mod:`process`: starts, finds and signals processes; :mod:`state`: files on disk; :mod:`ports`
* :mod:`command_process`: any other command that ends with this process
* :mod:`single_trackers`: finds the trackers that ``node`` runs on this machine
* :mod:`status`: asks the nodes for their status, and summarises it
"""

from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
    from tracker_raft.cluster.local import Cluster as Cluster
else:
    __getattr__, __dir__, __all__ = exports.attach(__name__, {"local": "Cluster"})
