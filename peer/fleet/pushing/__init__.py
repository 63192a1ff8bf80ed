"""Pushes a release: stages it, waits until agents hold it, and commits it with its tags.

Each step is idempotent, so an interrupted push is repeated from its start.

* :mod:`request`: the arguments and the results
* :mod:`decisions`: when to begin, commit or give up, and what to advise (pure)
* :mod:`restarts`: whether a push that lacks hosts tries again or waits for an agent (pure)
* :mod:`checks`: what is refused before hashing
* :mod:`run`: one push, step by step
* :mod:`clock`: its time limit and its cancellation
* :mod:`rollout_watch`: its wait for the hosts, and what follows if they fail
* :mod:`keeping`: the retention of its name, and whether that fits the stores
* :mod:`left_base`: the copy that it leaves on this machine for the next one
* :mod:`rollouts`: which placements a push with ``wait`` waits for
* :mod:`ownership`: which releases a push may undo (pure)
* :mod:`undoing`: how it takes them back
* :mod:`withdrawal`: what that takes for a push with a base
* :mod:`repair`: how a job finishes the undo of one earlier push
* :mod:`suspects`: when it may do that (pure)
* :mod:`later_versions`: whether a later version has a job's change, so that its wait goes on
* :mod:`staged`: its version at the trackers, as a transaction
* :mod:`unstaged`: the same for a version that exists
* :mod:`based`: a push that adds to a version which this machine lacks
* :mod:`edits`: how its changes go into a manifest (pure)
* :mod:`merging`: what such a job publishes, and when it conflicts (pure)
* :mod:`bare_name`: what it may take from the bare name (pure)
* :mod:`surroundings`: what it reads about other versions
* :mod:`past_moves`: which tags are behind, for old versions without a lineage
* :mod:`base_copies`: its number of copies
* :mod:`turn`: its place in the queue of its name
* :mod:`served`: whether a peer still serves the version that has those files
* :mod:`pushing_peer`: what a push needs of its peer
"""

from peer.fleet.pushing.request import NotPushed, NotRolledOut, Pushed, PushRequest
from peer.fleet.pushing.run import Push

__all__ = ["NotPushed", "NotRolledOut", "Push", "PushRequest", "Pushed"]
