"""Turns a caller's request for a name into verified files on this host.

:mod:`peer.transfer` moves the pieces of one content. This package decides which content a name
means, and whether the network is needed at all. :class:`peer.peer.Peer` and the agent both call it.

Terms
-----
* A *request* holds the arguments of one call (:mod:`peer.transfer.download.request`).
* A *fetch* carries out one request. A *download* is the part of a fetch that talks to peers.
* A *binding* is this host's record of what a name meant last. It stands in for silent trackers.
* A *partial* is the hidden file or directory that a download writes before it is complete.

The steps of a fetch
--------------------
1. It **resolves** the name to a content id and checks the signature. Later steps use only the id.
2. It **chooses a source**: the destination itself, the host's store, the agent, or peers. A name
   that is not published yet may be bound to an origin.
3. It **transfers** the pieces into a partial (:mod:`peer.transfer.download`).
4. It **verifies** those files of the partial that are in doubt
   (:mod:`peer.files.partials.outside_writes`).
5. It **delivers** the partial under its final name (:mod:`peer.files.final_name`), and serves it if
   the caller seeds.

Modules, in reading order
-------------------------
* :mod:`fetcher` runs the steps.
* :mod:`resolver` is step 1. :mod:`hedged` asks the trackers when time is short, and
  :mod:`short_ids` completes the start of a content id.
* :mod:`destinations` chooses the path that gets the version.
* :mod:`sources` is step 2, and builds the download.
* :mod:`interfaces` defines what steps 1 and 2 can use of an agent, a store and an origin.
* :mod:`seeds` serves the files after step 5, until the caller closes the result.
* :mod:`updating` decides which files at the destination an update may replace, and :mod:`followed`
  finds a recorded version there. :mod:`newer_copies` keeps a version that the trackers have lost.
* :mod:`live_versions` says which fetches take a live version file by file, and reports the rest.
* :mod:`moving_on` repeats steps 2 to 5 with a newer version, if nobody serves the first any more.
  :mod:`source_errors` says how sources other than peers fail.
* :mod:`left_partials` resumes and clears up what the fetches of other versions have left.
* :mod:`cancelling` turns the ``cancel=`` argument into the token that all steps use, and
  :mod:`running_calls` ends the calls of a peer that closes.
* :mod:`calls` has what all methods of a peer share: it builds their requests, and lets a close
  end them.
* :mod:`inner_paths` explains a missing name that is a folder with a path behind it.
  :mod:`folder_search` searches the paths inside folders.

:mod:`peer.reading` replaces steps 2 to 5 for a caller that reads one file, and keeps none.
"""
