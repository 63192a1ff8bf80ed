"""Answers a shell that asks what Tab may insert. Ordinary commands do not import this package.

* :mod:`.parameters` says which parameters take a node or a name. Read it first.
* :mod:`.sources` reads the nodes and names of the selected cluster, and :mod:`.segments` chooses
  which pages of names to read.
* :mod:`.shells` has the scripts and the replies of each shell. :mod:`.words` splits and quotes the
  words of a command line.
"""
