"""A read-only S3 gateway: ``s3://p2p/NAME@TAG/PATH`` is ``p2p://NAME@TAG/PATH``.

* :mod:`gateway`: the port, and the response to each call; read it first. :mod:`options`: its
  settings.
* :mod:`calls` decodes requests, and :mod:`documents` encodes listings and errors.
* :mod:`overrides` applies the ``response-*`` parameters of a request.
* :mod:`bucket`: the cluster's names as keys. :mod:`listing` makes pages of them.
* :mod:`manifests`: gets the manifests for a listing of several names.
"""
