"""Decides which hosts should have which names, and follows how far they are. Pure.

A *placement* tells the agents with certain labels to keep a reference, such as ``models/a@stable``.
:mod:`placements` stores the placements, tells each agent what it should have, and passes every
change on to the three packages below. Read it first. :mod:`rooms` estimates what fits the stores.

* :mod:`agents`: which hosts are there, and which copies they hold
* :mod:`copies`: which hosts keep a version that needs only a number of copies
* :mod:`rollouts`: which hosts may switch to a new version now, and what each one runs
"""
