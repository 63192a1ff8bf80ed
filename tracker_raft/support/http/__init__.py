"""A small HTTP server for documents about a running process. It runs in the event loop of that
process and cannot hold it up.

In the order to read it:

* :mod:`messages`: requests, responses, and whom a browser may have sent. Pure
* :mod:`connection`: one connection: h11 decodes its requests
* :mod:`port`: the port: how many connections there may be, and when their requests are answered
* :mod:`documents`: a document that is made at most once a second, whoever asks
* :mod:`streams`: server-sent events
* :mod:`metrics`, :mod:`exposition`: a table of metrics, and its text for Prometheus

By default only GET and HEAD are served, and a request has at most 4 KiB. A port for files has wider
limits (:data:`port.DATA`). Nothing here knows what is served.
"""
