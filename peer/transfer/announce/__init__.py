"""Makes this peer and its contents known to the trackers.

* :mod:`service`: the seeder, the lease and the file monitor together; read it first.
* :mod:`publishing`: publishes names for served contents.
* :mod:`sources`: compares a path with the versions of its name, before it is published.
* :mod:`equal_copies`: serves a content that several shares hold.
* :mod:`trackers`: asks for the peers of a content, and for the right to read it.
* :mod:`listen_address`: where this peer listens, and which address it announces.
* :mod:`lease`: keeps this peer listed.
* :mod:`file_monitor`: withdraws shared files that have changed. :mod:`file_events` spares
  it most checks of large contents.
* :mod:`tracker_location`: where the trackers are, and how this machine reaches them.
* :mod:`other_seeders`: waits for complete copies at other peers, and :mod:`holders` counts them.
* :mod:`.some_files` serves the files that a push adds to a base.
* :mod:`invited`: connects to peers that cannot connect to this one.
"""
