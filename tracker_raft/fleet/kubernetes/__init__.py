"""The code that the pods of ``deploy/chart`` run, so that they join without a manual step.

* :mod:`decisions`: when to bootstrap, and when a join line or a certificate is due. Pure.
* :mod:`api`: reads and writes objects through the Kubernetes API.
* :mod:`admission`: gives a tracker or a node its identity before it starts.
* :mod:`scaling`: makes the members follow the number of the trackers' pods.
* :mod:`claims`: frees the volume of a workloads' claim that was deleted.
* :mod:`restoring`: brings the cluster back from a backup.
* :mod:`keeper`: runs beside each tracker, and keeps the Secrets valid.
* :mod:`labels`: copies labels of a node to its agent.
* :mod:`servers`: runs a switch command only on a node that has a server.

:mod:`tracker_raft.admin.kubernetes` has the commands that the chart runs.
"""
