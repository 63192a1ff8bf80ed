"""The commands ``agent``, ``push``, ``path`` and ``store``. :mod:`peer.cli.group` lists them.

Each has the module of its name. :mod:`.background` has ``agent --detach`` and ``--stop``, and
:mod:`.store_reasons` gathers why each stored version stays.
"""
