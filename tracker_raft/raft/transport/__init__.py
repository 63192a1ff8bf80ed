"""Links to the other trackers, and the rule that a promise leaves once it is durable.

* :mod:`links`: all links of one tracker; :mod:`link`: one of them
* :mod:`link_tls`: which certificates may open a link
* :mod:`port`: incoming connections; :mod:`probes`: short conversations beside the links
* :mod:`precedence`: which of two connections becomes the link. Pure
* :mod:`outgoing`: what the engine sends, and when it may leave
* :mod:`durability_gate`, :mod:`append_epochs`: the bookkeeping of that. Pure
"""
