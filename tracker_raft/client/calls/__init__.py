"""Offers the operations as methods of the client, with one module for each subject.

* Names: :mod:`.publishing` publishes files, :mod:`.retention` handles versions and tags, and
  :mod:`.watch` follows their changes.
* Peers: :mod:`.invitations` reaches a peer behind a router.
* Rights: :mod:`.access` and :mod:`.users` admit and revoke keys and people. :mod:`.namespaces` and
  :mod:`.publishers` say who may write which names.
* The cluster: :mod:`.membership` changes its members, and :mod:`.leadership` its leader.
  :mod:`.introduction` gives it certificates, and :mod:`.authorities` replaces their issuers.

Three modules serve the others. :mod:`.decode` converts arguments and replies, :mod:`.pages` reads
listings page by page, and :mod:`.omitted` tells an omitted argument from an empty one.
"""
