"""Establishes who is at the other end of a connection, and what they may do.

An address proves nothing, so a cluster with identity gives a certificate to each tracker, person
and machine. This package makes, stores and checks keys and certificates. It opens no connection.

Terms
-----
* A *principal* is a key with a certificate. Its id is the hash of its public key.
* Its *role* is reader, publisher, operator or tracker, and decides which operations it may run.
* An *authority* issues certificates. A cluster has one for trackers and one for clients, so a
  client's certificate can never pass as that of a tracker. A *rollover* replaces both.
* *Credentials* are the key and the certificates of one principal, in a directory.
* A *join token* holds the addresses of the trackers, and a secret that earns a certificate.
* The *secret* of a cluster holds both authorities, so that each tracker can admit itself.
* A *ticket* proves to a peer that another peer may have the pieces of a content.

Modules, in reading order
-------------------------
1. :mod:`.principal` defines how a certificate states a name and a role. :mod:`.rights` says which
   role may run which operation, and :mod:`.protection` what a tracker demands of those who connect.
2. :mod:`.credentials` loads credentials, and makes TLS contexts from them. :mod:`.locking` guards
   their replacement, and :mod:`.mounted` handles those that the process cannot change.
   :mod:`.own_clusters` finds the credentials for the clusters that this user has started.
   :mod:`.known_founding` remembers which founding of the cluster an identity has met.
3. :mod:`.join_token` encodes join tokens, and :mod:`.renewal` decides when to renew a certificate.
   :mod:`.validity` compares a certificate's dates with clocks.
4. :mod:`.authority` is one authority, :mod:`.issuer` holds both, and :mod:`.rollover` replaces
   them. The first imports all of ``cryptography``, which takes up to 76 ms, so clients that only
   connect never load it. :mod:`.secret` writes both as one line of text.
5. :mod:`.signing` signs publications and verifies them, and :mod:`.signer_trust` says whose
   signatures a host accepts. :mod:`.tickets` issues and checks tickets.
"""
