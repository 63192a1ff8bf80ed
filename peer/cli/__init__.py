"""The peer commands of ``p2p-cluster``.

* :mod:`group`: lists all commands. :mod:`names`: ``ls``, ``peers`` and ``rm``.
  :mod:`search`: ``ls --match``. :mod:`inside`: ``ls --inside``. :mod:`path_hints`: the command for
  a path inside a folder.
* :mod:`share`. :mod:`transfer`: ``get`` and ``downloads``. :mod:`piping`: ``get -o -``.
  :mod:`follow`, with :mod:`live_changes`. :mod:`uninstalling`. :mod:`demo`.
* :mod:`chaos`: runs a campaign of :mod:`tracker_raft.testing`, with the fleet's releases.
* :mod:`options`, :mod:`checks`: common options and checks of arguments. :mod:`confirming`: the
  question before a removal.
* :mod:`display`, :mod:`bar`: progress. :mod:`status_files`: running downloads.
  :mod:`served`: waits while files are served.
"""
