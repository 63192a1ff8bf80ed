"""``report``: the figures of ``docs/performance.md``, with default settings.

:mod:`fleet`, :mod:`zones`, :mod:`crowds`, :mod:`transfers`, :mod:`costs`, :mod:`first_push`,
:mod:`training`, :mod:`edits`, :mod:`turns`, :mod:`images`, :mod:`sick`, :mod:`thousands`,
:mod:`idle`, :mod:`stores` and :mod:`delegated` measure, with :mod:`bare`, :mod:`bare_step`,
:mod:`chain`, :mod:`relay` and :mod:`store_ends`. :mod:`figure` is one result, :mod:`page` renders
the tables and the plot, :mod:`headlines` chooses the README's rows, :mod:`published` stores them,
and :mod:`command` runs the cases.
"""
