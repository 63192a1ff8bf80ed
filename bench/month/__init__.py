"""A month of releases to gunicorn and uvicorn servers that come and go.

:mod:`.command` draws a :mod:`.plan`. Each day, one of the :mod:`.events` changes the :mod:`.fleet`,
and the :mod:`.operator` releases a version. The :mod:`.supervisor` restarts the :mod:`.servers`,
which run :mod:`.app`. The :mod:`.score` compares their answers with what the commands have said.
"""
