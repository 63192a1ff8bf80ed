"""Lets unchanged programs read the cluster's files. Each gateway translates one protocol.

* :mod:`host`: :class:`~peer.gateways.host.HostAgent`, the agent with its gateways; read it first.
* :mod:`access`: who may read through any of them.
* :mod:`reader`: resolves names and opens files for them. :mod:`references` divides a path into a
  name and a file, and :mod:`lookups` resolves such names a few at a time.
* :mod:`http`: the agent's own HTTP interface.
* :mod:`pull_through`: the core of the mirrors.
* :mod:`hub`: a mirror of the Hugging Face Hub.
* :mod:`oci`: a mirror of container registries.
* :mod:`s3`: a read-only S3 bucket.
* :mod:`holds` keeps a reader on one version, for S3 and fsspec. :mod:`polls` lets one go that
  polls a single object.
* :mod:`fsspec`: ``p2p://`` for fsspec.
* :mod:`cli`: their options and commands.

Gateways stand on :mod:`peer.fleet.agent`, which imports none of them.
"""
