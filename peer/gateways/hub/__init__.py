"""A mirror of the Hugging Face Hub in the agent: ``HF_ENDPOINT`` for unchanged programs.

Each agent asks the Hub itself what a revision has, with the caller's token. Only bytes come from
other agents, and the Hub's hashes decide about them (``docs/huggingface.md``).

* :mod:`mirror`: the port and its parts; :mod:`api`: answers requests. Read these first.
* :mod:`routes`: decodes paths; :mod:`listing`: repositories and their files. Pure.
* :mod:`upstream`: asks the Hub; :mod:`answers`: keeps what it said, for when it is down.
* :mod:`files`: the Hub's files in the store; :mod:`fetch`: one on its way there; :mod:`bodies`:
  streams them; :mod:`sent`: what was streamed before it could be checked.
* :mod:`names`: the cluster's own names as repositories.
* :mod:`preheat`: placed repositories; :mod:`cache`: fills a Hugging Face cache with links.
"""
