"""What differs between operating systems. No other module of the core asks which one it runs on.

Each purpose has one interface, with a side in :mod:`.posix` and one in :mod:`.windows`. Both sides
have the same names in ``__all__``, and the POSIX side says what each promises.

* :mod:`.files`: opening, reading, writing, syncing, renaming and removing
* :mod:`.locks`: locks between processes, on files and directories
* :mod:`.stamps`: the status of a file, and whether it shows each change
* :mod:`.privacy`: who owns a file, and who else may read or write it
* :mod:`.waiting`: sockets, event loops, and waits that another thread can end
* :mod:`.processes`: starting, stopping and pausing processes, and their signals
* :mod:`.paths`: the names and lengths that a path may have, and how users write one
* :mod:`.shell`: commands for the user's shell, and the words that it passes
* :mod:`.local_sockets`: sockets that only this user's processes reach

The sides share :mod:`.file_terms`, :mod:`.path_limits` and :mod:`.socket_ends`.
:mod:`.access_lists` judges the ACLs of Windows.
"""
