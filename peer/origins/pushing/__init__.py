"""Publishes the files at a URL, with the steps of :mod:`peer.fleet.pushing`.

* :mod:`urls`: the files at a URL, which are bound or pushed
* :mod:`unchanged`: which of them need not be read again (pure)
* :mod:`listings`: where the listing of a version is kept for that
* :mod:`relayed`: their push by a machine that has no room for them
"""
