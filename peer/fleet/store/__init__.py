"""Keeps whole contents on a host within a limit of space, and stores equal files once.

The programs of a host get their files from here, so that a version crosses the network once. A disk
can damage what it holds, so :mod:`peer.reading.checked_file` verifies a stored piece again when it
reads one. :mod:`peer.files` verifies the pieces that arrive.

::

    store = ContentStore(Path("/var/lib/p2p/store"), limit_bytes=200 * 10**9)
    if store.room_for(content, manifest):                   # evicts what it must
        peer.fetch(content, store.incoming(content))
    store.adopt(content, "models/a")
    with store.hold(content) as scanned:                    # not evicted while the block runs
        ...

Terms
-----
* The *key* of a file is a hash of its size, its executable bit and its piece hashes. Files with the
  same key are stored once.
* A content is *incoming* while some of its files are missing. To *adopt* it is to move it among the
  stored contents.
* To *evict* a content is to remove it for its space. A *hold* prevents that while a program reads
  it.
* The *reserve* is the free space that the store leaves on its disk for other programs.
* A *base* is a version that this machine has pushed, kept so that the next push can send deltas.

Modules, in reading order
-------------------------
1. :mod:`.layout` describes what is on disk and how it is locked. :mod:`.store` has
   :class:`.store.ContentStore`, which joins the modules below.
2. :mod:`.files` computes the keys. :mod:`.reasons` lists why a content stays, and :mod:`.eviction`
   chooses among the others. :mod:`.reserve` reads the setting, and :mod:`.refusal` says why there
   is no room. All are pure. :mod:`.consent` agrees the choice with the trackers, and
   :mod:`.founding` keeps those of another founding out.
3. :mod:`.disk` is the one way to the disk, and :mod:`.under_way` lists the calls that wait for it.
   :mod:`.disk_traffic` tells a busy disk from one that hangs.
4. :mod:`.inventory` reads what is stored, :mod:`.catalog` keeps that in memory, and :mod:`.pieces`
   finds the parts that a fetch can reuse. :mod:`.watch` wakes loops when the store has changed.
5. :mod:`.arrivals` adds contents, :mod:`.room` makes space for them, and :mod:`.changes` removes
   them under the lock. :mod:`.bases` keeps the bases. :mod:`.reserve_watch` evicts when other
   programs fill the disk. :mod:`.intake` writes the bytes of a put, and
   :mod:`.entrance` moves them in.
6. :mod:`.copying` creates a content elsewhere, and :mod:`.arriving` lets a copy begin before the
   content is adopted.
7. :mod:`.integrity` decides which contents are sound, and syncs them. :mod:`.verification` hashes
   stored files again, :mod:`.upkeep` does so in the background, and :mod:`.file_times` marks their
   modification times.
8. :mod:`.local` gives programs stable paths to stored versions, without a tracker or the agent.
   :mod:`.lending` records who may still read them.
"""
