"""Offers the operations as methods of the client, with one module for each subject.

* Names: :mod:`.publishing` publishes files, :mod:`.retention` handles versions and tags, and
  :mod:`.watch` follows their changes. :mod:`.removing` removes them, and :mod:`.conditions`
  prepares the writes that take a record or a condition.
* Peers: :mod:`.swarm` announces and lists them, and :mod:`.invitations` reaches a peer behind a
  router.
* Rights: :mod:`.access` and :mod:`.users` admit and revoke keys and people. :mod:`.namespaces` and
  :mod:`.publishers` say who may write which names.
* The cluster: :mod:`.membership` changes its members, and :mod:`.leadership` its leader.
  :mod:`.enable_identity` gives it certificates, and :mod:`.authorities` replaces their issuers.

Two modules serve the others. :mod:`.arguments` converts arguments, and :mod:`.pages` reads listings
page by page.

A new method needs its name in :mod:`tracker_raft.client.other_calls`, except in :mod:`.swarm`.
"""
