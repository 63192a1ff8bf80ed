"""Every defect of safety or liveness that was found, and the code without its correction.

``python -m tests.defects`` lists them, ``python -m tests.defects NAME`` reproduces one. In the
order to read: :mod:`.defect` (what a defect is, and how one is reproduced), :mod:`.record` (all of
them, which is also the table in ``tests/defects/README.md``), :mod:`.corrections` (how each
correction is taken out; those of consensus are in :mod:`tests.sim.mutations`).
"""
