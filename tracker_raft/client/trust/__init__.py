"""Signs what a client writes, verifies who signed a name, and keeps the client's certificate.

* :mod:`.verification` checks the signature of a name, and :mod:`.decision` decides whether to
  believe its signer. :mod:`.known_signers` remembers the signers that this user has believed.
* :mod:`.delegation` decides which list of publishers a host follows, and :mod:`.publisher_lists`
  what an owner signs as the next list.
* :mod:`.signed_writes` signs writes, and :mod:`.contention` repeats one that lost to another
  writer.
* :mod:`.joining` gets a certificate, :mod:`.renewing` renews it, and :mod:`.addresses` saves the
  addresses of the trackers beside it. :mod:`.this_user` has :func:`~tracker_raft.join`.
"""
