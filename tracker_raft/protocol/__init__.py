"""Defines what clients and trackers say to each other, and what the log holds. Pure.

Clients and trackers share this package, so neither needs the code of the other. It declares, checks
and encodes messages. :mod:`tracker_raft.machine` decides what they do.

Terms
-----
* An *operation* is one kind of request, declared as a record. A *write* goes through the Raft
  log, the state machine answers a *read*, and the server answers a *control* operation itself. Only
  trackers log *internal* operations.
* A *frame* is one message on a connection. An *entry* is one item of the log, and holds a batch of
  operations.
* A *name*, such as ``models/a``, has numbered *versions*, and a *tag* points to one of them. Each
  version refers to a *content*, which is a file or a tree that its hash identifies.

Modules, in reading order
-------------------------
1. :mod:`.operation` shows how an operation is declared, and :mod:`.files` is the first example.
   :mod:`.roles` lists the roles that an operation can require, and :mod:`.fields` checks its
   fields. :mod:`.costs` estimates the work of applying it.
2. :mod:`.operation_list` lists the operations of all parts, and decodes a request.
3. :mod:`.wire` encodes frames, :mod:`.envelope` has the fields beside the operation, and
   :mod:`.entries` encodes entries.
4. :mod:`.records` has the files and peers in replies, and :mod:`.changes` what a watch reports.
   :mod:`.meta` checks the user's metadata of a version.

The other operations are grouped by subject. Read them when you need them:

* Names: :mod:`.batches` publishes many at once, and :mod:`.retention` tags and expires versions.
* Peers: :mod:`.swarm` says which peer serves what.
* Rights: :mod:`.access` admits keys, and :mod:`.namespaces`, :mod:`.role_requests` and
  :mod:`.quotas` say what each may do. :mod:`.audit` reads what they did, and :mod:`.rollover`
  replaces the certificate authorities.
* Signed names: :mod:`.signatures` defines what a publisher signs, :mod:`.publishers` lists who may
  publish, and :mod:`.write_queue` orders the writers of one name.
* The cluster: :mod:`.sessions` lets each write run once, :mod:`.trackers` has status and
  membership, and :mod:`.backups` records a backup. :mod:`.founding` tells two clusters apart.

The rest are formats and phrases that both sides must agree on:

* :mod:`.deletion_rules` has the table of what may be deleted.
* :mod:`.wide_tags` has the refusal that old logs have recorded for some tags.
* :mod:`.name_patterns` says which names a search finds.
* :mod:`.plain_words` names each operation for error messages. :mod:`.revocation` recognises the
  refusal of a revoked certificate.
* :mod:`.failure_phrases` has the words of errors that older releases recognise.
* :mod:`.log_view` shows entries to people, and :mod:`.backup_format` defines the file of a backup.

``docs/internals/protocol.md`` specifies the protocol for authors of other clients.
"""
