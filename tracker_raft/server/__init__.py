"""Serves the clients of one tracker. Consensus is in :mod:`tracker_raft.raft`.

In the order to read it:

* :mod:`server`: the port and its connections; :mod:`connection`: one of them;
  :mod:`requests`: runs their requests
* :mod:`watches`: waiting watches; :mod:`invitations`: invitations for peers behind a router
* :mod:`time_slices`: shares the time of the event loop among clients; :mod:`buffers`: limits the
  bytes held for them
* :mod:`owners`: checks the secret of a request session; :mod:`renewals`: logs lease renewals
  together
* :mod:`own_certificate`: renews the certificate of this tracker
* :mod:`admin`: status, members and the log; :mod:`backups`: snapshots for clients

No request may stop a tracker: unexpected exceptions end at :mod:`tracker_raft.support.boundary`.
"""
