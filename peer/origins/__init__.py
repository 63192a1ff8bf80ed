"""Reads files at a URL, together with other peers, so that each byte leaves the origin once.

A name can be bound to an origin before anybody has fetched it
(:mod:`tracker_raft.origins.protocol.operations`, ``docs/fleet/origins.md``). Whoever fetches it
then takes part in reading it.

* :mod:`fetching`: one fetch of a bound name, from the description to the manifest. Read it first.
  :mod:`given`: an origin that the caller brings, as the mirror of the Hub does.
* :mod:`work`: the part of one download in that: learns what others read, and reads itself.
  :mod:`interfaces` defines what it needs of that download.
* :mod:`draft`: the manifest of a content whose hashes are still being found out. Pure.
* :mod:`reading`: reads the parts that this peer has claimed; :mod:`claims`: keeps the claims;
  :mod:`checking`: compares complete files with their SHA-256; :mod:`existing`: recognises files
  that an earlier fetch has brought.
* :mod:`offers`: decides when a late reader lets another host try its part. Pure.
* :mod:`files`: what every kind of origin offers; :mod:`http`, :mod:`hub`, :mod:`local`, :mod:`s3`,
  :mod:`oci`, :mod:`others`: the kinds; :mod:`opening`: chooses one, and refuses what this machine
  does not allow; :mod:`urls`: their spelling; :mod:`blobs`: the calls to Azure.
* :mod:`session`: HTTP requests; :mod:`connections`: pools, proxies and the address guard;
  :mod:`address`: keeps a signed address; :mod:`waking`: cancels a request;
  :mod:`credentials`: passwords and tokens of this user.
* :mod:`last_resort`: turns to a version's origin when no peer has it; :mod:`known`: keeps what this
  peer has learned by hashing origins.
* :mod:`whole`: reads without the swarm; :mod:`rereading`: reads a version whose copies are gone;
  :mod:`spool`: keeps the pieces that were hashed for that.
* :mod:`attempts`: starts a read without the swarm over after a change.
* :mod:`grown`: finds a version's files in a folder that has gained others. Pure.
* :mod:`relay`: serves a content from its origin, without room for its files.
* :mod:`sameness`: the rule for "the same file". Pure.
* :mod:`redirects`: tells apart the files to which a redirect leads. Pure.
* :mod:`patience`: time limits for the calls of other packages.
* :mod:`replies`: compares the status, headers and body of a reply with each other.
* :mod:`publishing`: serves and publishes a name once its files are read.
* :mod:`turns`: lets one host at a time do some work.
* :mod:`lingering`: serves a complete content under the id of its draft.
* :mod:`source`: what the fetches of a peer see of all this; :mod:`bound_names`: reads a name that
  has only an origin for them. These and :mod:`known` load no HTTP library.
* :mod:`pushing`: publishes the files at a URL; :mod:`api` has its functions, and :mod:`cli` the
  command ``publish``. :mod:`cli_names` has what ``ls`` and ``rm`` do with bound names.
"""
