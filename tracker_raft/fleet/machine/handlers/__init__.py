"""Runs the operations of the fleet on its tables. Pure.

:mod:`.placements` handles agents, their copies and their turns in a rollout. :mod:`.pushes` stages
and commits versions, and :mod:`.stores` handles instances and puts.
"""
