"""The cluster commands of ``p2p-cluster``: one module for each, or for
a few; :mod:`group` lists them all.

:mod:`program` loads and suggests commands; :mod:`common` has shared options and error handling.
:mod:`short_help` decides which commands and options ``--help`` shows.
:mod:`selection` finds the trackers that a command means, :mod:`target` a cluster of ``up``.
:mod:`trackers_here` names the trackers of this machine, for a command that finds no cluster.
:mod:`colon_warning` warns of ``NAME:TAG``.
:mod:`authority_text` describes the certificate authority.
:mod:`hint_options` repeats the options that selected the cluster in suggested commands.
:mod:`trust_option` has the option ``--trust`` of ``node`` and ``up``.
:mod:`top_columns` fits the tables of ``top`` to the screen.
:mod:`completion` installs Tab completion, and :mod:`tab` answers the shell.
:mod:`value_types` has the types of options for sizes, rates and times.
"""
