"""Elections: when this node campaigns, whom it votes for, and how leadership is transferred.

Read :mod:`policy` first: it decides, and is pure. :mod:`events` has the facts it takes and the
actions it returns; :mod:`driver` carries them out.

* :mod:`timeout`: how long a leader may be silent
* :mod:`hanging_disk`: when a leader that cannot sync gives way
* :mod:`transfer`: a planned change of the leader
* :mod:`leader_changes`, :mod:`status`: what ``status`` reports of elections
"""
