"""What the pods of ``deploy/chart`` run, so that they join without a manual step.

* :mod:`decisions`: when to bootstrap, and when a join line or a certificate is due. Pure.
* :mod:`api`: reads and writes Secrets through the Kubernetes API.
* :mod:`admission`: gives a tracker or a node its identity before it starts.
* :mod:`keeper`: runs beside each tracker, and keeps the Secrets valid.

``python -m tracker_raft.admin.kubernetes`` has the commands. They belong to the chart of the same
release, and are no public interface.
"""
