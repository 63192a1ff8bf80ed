"""``report``: the figures of ``docs/performance.md``, with default settings and from one run.

:mod:`transfers` and :mod:`delegated` measure, :mod:`figure` is one result, :mod:`page` writes the
tables and the plot, and :mod:`command` runs them.
"""
