"""Disaster recovery: :mod:`take` a backup, or :mod:`regular` ones, of which :mod:`rotation` keeps
the newest; :mod:`restore` a new cluster from one; or :mod:`recover` one from a single node when a
majority is lost. With saved :mod:`authorities`, the hosts of a restored cluster need not join
again. Regular backups can keep them :mod:`beside` their files. :mod:`wording` fits the errors of
the public calls to Python.
"""
