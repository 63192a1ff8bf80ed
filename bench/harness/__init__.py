"""How a figure is taken: :mod:`measure` runs contenders in turn and writes results; :mod:`memory`
and :mod:`isolation` give all the same machine; :mod:`children`, :mod:`ends`, :mod:`fleets`,
:mod:`clients` and :mod:`containers` are the processes that are measured, and speak in :mod:`lines`;
:mod:`waiting` waits for them; :mod:`homes` runs commands as several hosts; :mod:`trunks` splits
hosts into two sites; :mod:`meters` counts what hosts spend; :mod:`certificates` lets rivals use
TLS. Lost packets are those of chaos tests: :mod:`tracker_raft.testing.namespaces`."""
