"""A mirror of the Hugging Face Hub in the agent: ``HF_ENDPOINT`` for unchanged programs.

Each agent asks the Hub itself what a revision has, with the caller's token. Only bytes come from
other agents, and the Hub's hashes decide about them (``docs/huggingface.md``).

* :mod:`mirror`: the port and its parts; :mod:`api`: answers requests. Read these first.
* :mod:`options`: what the owner of the agent chooses about the mirror.
* :mod:`routes`, :mod:`queries`: decode requests; :mod:`listing`: repositories and files. Pure.
* :mod:`replies`: the forms of responses; :mod:`xet`: for clients that remember Xet hashes.
* :mod:`upstream`: asks the Hub; :mod:`answers`: keeps what it said, for when it is down;
  :mod:`derived`: what follows from that.
* :mod:`files`: the Hub's files in the store; :mod:`fetch`: one on its way there; :mod:`opening`:
  chooses the source for a response; :mod:`bodies`: streams it;
  :mod:`sent`: what was streamed before it could be checked.
* :mod:`names`: the cluster's own names as repositories; :mod:`own_api`: answers for them;
  :mod:`digests`: the hashes of their files.
* :mod:`preheat`: placed repositories; :mod:`cache`: fills a Hugging Face cache with links.
"""
