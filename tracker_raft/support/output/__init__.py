"""All output of commands and logs.

* :mod:`escape`: escapes invisible and control characters. Pure
* :mod:`hints`: the commands that messages suggest. Pure
* :mod:`rare_log`: limits log lines that others can cause. Pure
* :mod:`units`: amounts as people write them; :mod:`elections`: why a leader was elected. Pure
* :mod:`last_resort`: prints the warnings that must not get lost
* :mod:`severity`: how bad a finding is
* :mod:`screen`: lines that replace each other on a terminal
* :mod:`printing`: the only module that prints; :mod:`log_format`: log lines as text or JSON
"""
