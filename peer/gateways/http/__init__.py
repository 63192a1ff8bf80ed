"""The agent's HTTP interface, on its socket and on its port.

* :mod:`interface`: what other programs of the host can ask; read it first. :mod:`references`
  decodes their paths, and :mod:`lookups` resolves their names, a few at a time.
* :mod:`responses`: runs handlers in threads, and streams files with ranges and conditions.
* :mod:`opening`: opens a file for a response: one that is stored or on its way (:mod:`files`),
  fetched alone (:mod:`single_files`), or at its origin (:mod:`bound_file`).
* :mod:`pieces`: hashes what is read, in limited memory.
"""
