"""Who connects: keys, certificates, and what each role may do. No network here.

A *principal* is a key with a certificate: a tracker, or a person or machine that uses the cluster.
Its id is the hash of its public key, never an address. Two certificate authorities exist in each
cluster, one for trackers and one for clients, so a client's certificate can never pass as that of
a tracker.

Read in this order:

* :mod:`~tracker_raft.identity.principal`: roles, names, and how a certificate states them. Pure.
* :mod:`~tracker_raft.identity.rights`: which role may run which operation. Pure.
* :mod:`~tracker_raft.identity.join_line`: the line that lets another machine join. Pure.
* :mod:`~tracker_raft.identity.signer_trust`: whose signatures a host accepts. Pure.
* :mod:`~tracker_raft.identity.credentials`: the key and certificates in a directory, and the TLS
  contexts made from them.
* :mod:`~tracker_raft.identity.renewal`: when to renew a certificate.
* :mod:`~tracker_raft.identity.tickets`: what lets a peer have the pieces of a content.
* :mod:`~tracker_raft.identity.signing`: signs publications, and verifies those of others.
* :mod:`~tracker_raft.identity.authority`: one authority, and the certificates that it issues. It
  imports all of ``cryptography``, which takes up to 76 ms; clients that only connect never need it.
* :mod:`~tracker_raft.identity.issuer`: both authorities; makes those of a new cluster.
"""
