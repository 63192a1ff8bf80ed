"""The durable log of one node. Only :mod:`directory` touches files.

* :mod:`journal`: the log as the engine sees it; read it first
* :mod:`segments`: its files; :mod:`head`: which of them is the newest; :mod:`records`: their bytes
* :mod:`inline_sync`: may the loop itself wait for the disk?
"""
