"""The messages between clients and trackers, and the entries of the log. Pure.

In the order to read it:

* :mod:`operation`: how an operation is declared; :mod:`roles`; :mod:`fields`: checks of fields
* :mod:`commands`: all operations by name, from the modules that it imports; decodes a request
* :mod:`records`: the records in replies; :mod:`wide_tags`: tags that older releases cannot read
* :mod:`plain_words`: what error messages call each operation
* :mod:`revocation`: tells a revoked certificate from other refusals
* :mod:`envelope`: the fields beside an operation in a client's frame
* :mod:`entries`: one log entry with many operations; :mod:`changes`: one change, as a watch
  reports it
* :mod:`log_view`: entries as text; :mod:`backup_format`: the header of a backup

``docs/internals/protocol.md`` specifies the protocol for authors of other clients.
"""
