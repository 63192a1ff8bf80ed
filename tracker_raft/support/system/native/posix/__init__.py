"""The side of each purpose for Linux and macOS.

Each interface of :mod:`tracker_raft.support.system.native` has a module of its name here:
:mod:`.files`, :mod:`.locks`, :mod:`.stamps`, :mod:`.privacy`, :mod:`.waiting`, :mod:`.processes`,
:mod:`.paths`, :mod:`.shell` and :mod:`.local_sockets`. These are their parts:

* of ``processes``: :mod:`.children`, :mod:`.forking`, :mod:`.init`, :mod:`.orders`,
  :mod:`.pointers`, :mod:`.signals`, :mod:`.standard_streams` and :mod:`.start_times`
* of ``waiting``: :mod:`.callers` and :mod:`.callers_by_process`
* of ``files`` and ``stamps``: :mod:`.libc`
"""
