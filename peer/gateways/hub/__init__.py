"""A mirror of the Hugging Face Hub in the agent: ``HF_ENDPOINT`` for unchanged programs.

Each agent asks the Hub itself what a revision has, with the caller's token. Only bytes come from
other agents, and the Hub's hashes decide about them (``docs/fleet/huggingface.md``).
:mod:`peer.gateways.pull_through` fetches and streams the files.

* :mod:`mirror`: the port and its parts; :mod:`api`: answers requests. Read these first.
* :mod:`options`: what the owner of the agent chooses about the mirror.
* :mod:`routes`, :mod:`queries`: decode requests; :mod:`listing`: repositories and files. Pure.
* :mod:`replies`: the forms of responses; :mod:`xet`: for clients that remember Xet hashes.
* :mod:`upstream`: asks the Hub; :mod:`derived`: what follows from its answers while it is down.
* :mod:`names`: the cluster's own names as repositories; :mod:`own_api`: answers for them;
  :mod:`digests`: the hashes of their files.
* :mod:`namespaces`: which names may be the cluster's own during an outage.
* :mod:`preheat`: placed repositories; :mod:`cache`: fills a Hugging Face cache with links.
"""
