"""Offers the operations as methods of the client, with one module and class for each subject.

* Names: :mod:`.names` reads them and lists their peers, and :mod:`.watch` follows their changes,
  many at once through :mod:`.watch_feed`.
  :mod:`.publishing` publishes files, :mod:`.retention` handles versions and tags, and
  :mod:`.removing` removes them. :mod:`.writing` signs those writes, and :mod:`.conditions` prepares
  the ones that take a record or a condition.
* Rights: :mod:`.access` and :mod:`.users` admit and revoke keys and people. :mod:`.namespaces` and
  :mod:`.publishers` say who may write which names.
* The cluster: :mod:`.status` reads its state, :mod:`.membership` changes its members, and
  :mod:`.leadership` its leader. :mod:`.enable_identity` gives it certificates, and
  :mod:`.authorities` replaces their issuers.

Two modules serve the others. :mod:`.arguments` converts arguments, and :mod:`.pages` reads listings
page by page.
"""
