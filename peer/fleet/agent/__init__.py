"""The agent keeps on one host the versions that the trackers assign to it.

It is a long-lived peer that owns the store of its user. It serves that store to other hosts, and it
fetches each content once for all programs of its own host. It works as a reconciler: each pass
observes the host, plans in pure code, starts tasks and reports.

Terms
-----
* A *reference* is a name, with or without a tag. A *content* is the files of one version.
* A *duty* is one assigned version. It is *placed* if jobs on this host use it, and *kept* if the
  host only stores a copy. Its *mark* identifies the reference together with the version.
* The *link* of a placed reference is the path that jobs open. A *switch* moves the link to another
  version, and runs the owner's *switch command* if there is one.
* A *turn* is the trackers' permission for one switch. A *paced* placement limits how many hosts
  have a turn at once. A *hint* comes with the assignments, and tells a host when to ask.
* A *return* is the switch back to the last good version after a command has failed.
* A host *lags* while releases come faster than it can follow. It then finishes superseded versions.
* The *lease* is the time for which the trackers count this agent as alive.
* A *bound* name has no version yet, because its files are still at an origin.

Modules, in reading order
-------------------------
The loop:

* :mod:`core` builds the parts and starts their loops. :mod:`interfaces` says what they need from
  outside, and :mod:`wakeups` lets them wake each other.
* :mod:`assignments` waits for the trackers' assignments, and verifies their signatures.
* :mod:`courses` turns the version that a slow host finishes (:mod:`peer.following.version_choice`)
  into duties.
* :mod:`plan` chooses the next task for each duty, and :mod:`protection` what counts as placed. Both
  are pure.
* :mod:`reconciler` observes the host, and carries out the plan.

A host fetches:

* :mod:`fetches` runs one fetch for each content, and :mod:`transfers` moves its pieces.
  :mod:`starved` passes a partial, or its equal pieces, on to the name's next version.
* :mod:`previous` chooses the stored version from which a fetch takes deltas.
* :mod:`bound` reads bound names, :mod:`placed_jobs` retries such reads, and :mod:`drafts` takes
  their results into the store. :mod:`origin_peer` has the calls for them.
* :mod:`serving` serves the store to other hosts.
* :mod:`guard` asks the trackers before the store evicts a copy.
* :mod:`dropped` frees the versions that retention has dropped.

A host asks for its turn, and switches:

* :mod:`switching` chooses the next step of a reference that needs turns. It is pure.
* :mod:`switches` starts that step.
* :mod:`switch_steps` asks for the turn, switches or returns, and reports the result.
* :mod:`paths` moves the links, and repairs them. :mod:`tending` decides when it checks them.
* :mod:`switch_commands` defines the interface of switch commands. :mod:`shell_commands` runs them
  under a :mod:`command_watcher`, and :mod:`command_output` shortens their output for the log.
* :mod:`workers` lets programs that follow a name act as its switch command. :mod:`worker` describes
  one, :mod:`servers` gives them orders, :mod:`trial` judges a switch, and :mod:`crash_loops` their
  deaths. These four are pure.
* :mod:`shell_servers` knows which shell commands stand for a server. :mod:`marks` keeps that, and
  what is known of workers, across restarts.
* :mod:`running` determines which version the host runs, and whether its server is down.

A host reports:

* :mod:`heartbeat` renews the lease, and reports progress and failures.
* :mod:`copy_reports` reports the stored copies, and the references that are ready.
* :mod:`reports` fits both kinds of report into their size limits. It is pure.
* :mod:`causes` gives each error the code under which it is reported.
* :mod:`stalls` reports the duties that wait for a hanging disk.
* :mod:`labels_file` follows a file of labels that may change.
* :mod:`signers` sets the label that says which signers this host accepts.
* :mod:`shared_layers` warns while other readers can fetch the layers of ``--oci-share``.

The process:

* :mod:`agent` runs the core on a real host, with a peer.
* :mod:`ownership` ensures that each store and each socket has only one agent.
* :mod:`watchdog` ends an agent that has lost its store, its socket or its threads.
* :mod:`silences` tells the host's jobs whether the trackers answer.
* :mod:`store_job`: what all fetches into the store have in common.
* :mod:`process` finds and stops a running agent.

Programs find the agent with :mod:`peer.fleet.agent_socket`, and reach it through
:mod:`peer.gateways`.
"""
