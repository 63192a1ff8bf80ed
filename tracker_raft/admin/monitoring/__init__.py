"""Shows a tracker and its cluster over HTTP: health, metrics, and the live page.

In the order to read it:

* :mod:`monitor`: watches one tracker from the inside; :mod:`source`: the parts that it shows
* :mod:`site`: which path shows what, and to whom; :mod:`page_links`: secret links to the live page;
  :mod:`https`: the certificate of the port
* :mod:`health`: ``/livez`` and ``/readyz``. Pure
* :mod:`metrics`: the table behind ``/metrics``
* :mod:`stats`: ``/stats``, one document with all that the live page needs
* :mod:`fleet_view`: the interface through which the fleet adds its hosts and rollouts to both
* :mod:`members`: what trackers report to each other once a second. Pure
* :mod:`swarms`: which swarms are busy, and who lacks which version; :mod:`unseeded`:
  names that no peer has whole
* :mod:`events`, :mod:`actions`: what happened lately, and who did what. Pure
* :mod:`warnings`: what that means for the trackers. Pure
* :mod:`verdict`: which of it is the headline; :mod:`words`: counts and lists. Pure

Nothing here changes the cluster, and nothing here may end a tracker or hold up its event loop:
documents are made in slices, at most once a second. :mod:`tracker_raft.support.http` has the port.
"""
