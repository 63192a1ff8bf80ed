"""The side of each purpose for Windows.

Each interface of :mod:`tracker_raft.support.system.native` has a module of its name here:
:mod:`.files`, :mod:`.locks`, :mod:`.stamps`, :mod:`.privacy`, :mod:`.waiting`, :mod:`.processes`,
:mod:`.paths`, :mod:`.shell` and :mod:`.local_sockets`. These are their parts:

* of ``processes``: :mod:`.children`, :mod:`.forking`, :mod:`.init`, :mod:`.orders`,
  :mod:`.pointers`, :mod:`.signals`, :mod:`.standard_streams` and :mod:`.start_times`
* of ``waiting``: :mod:`.callers`, :mod:`.named_sockets` and :mod:`.polling`
* of ``files``: :mod:`.renames` and :mod:`.oplocks`
* of ``privacy`` and ``paths``: :mod:`.descriptors` and :mod:`.name_rules`
* the calls of Windows: :mod:`.api`, :mod:`.process_api` and :mod:`.process_events`
"""
