"""A read-only mirror of OCI registries, for containerd, podman and skopeo (``agent --oci``).

* :mod:`mirror`: builds the parts; :mod:`api`: answers each request. Read these first.
* :mod:`catalog`: who may read what, and the tags and manifests that this host knows.
* :mod:`shared_manifests`: the public manifests that hosts exchange.
* :mod:`callers`: the addresses that may ask.
* :mod:`upstream`: a registry as the source of blobs for :mod:`peer.gateways.pull_through`.
* :mod:`preheat`: the blobs of an image that is placed on this host.
* :mod:`routes`: what a request asks for; :mod:`replies`: errors in the registry's format;
  :mod:`options`: the owner's choices. These are pure.
"""
