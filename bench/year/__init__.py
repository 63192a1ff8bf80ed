"""A year of releases in minutes: :mod:`.command` runs it on a :mod:`.fleet` of real processes.

:mod:`.calendar` moves their clocks, and :mod:`.programs` has the job and the follower.
"""
