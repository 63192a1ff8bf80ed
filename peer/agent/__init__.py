"""The agent of a host: one long-lived peer that owns the store of its user.

It serves what is in the store, fetches for the other programs of the host, each content once, and
has what the trackers assign to it. It is a reconciler: it observes, plans, acts and reports.

In the order to read it:

* :mod:`core`: wires the loops below to a store and to the :mod:`interfaces` of its surroundings
* :mod:`plan`: the next task for each name, and what must stay. Pure
* :mod:`reconciler`: observes, carries the plan out, and hands over the reports
* :mod:`switching`: the next step of a name that has a command or takes turns. Pure;
  :mod:`switches` starts those steps, and :mod:`switch_steps` carries them out
* :mod:`running`: which version the host runs, and whether its server is down
* :mod:`switch_commands`: the interface of the commands; :mod:`shell_commands` runs them, with
  :mod:`command_watcher` and :mod:`command_output`
* :mod:`signers`: the label that says whether this host has admitted signers
* :mod:`assignments`: waits for the assignments, and verifies them
* :mod:`fetches`: one fetch for each content, however many ask; :mod:`previous` chooses its base
* :mod:`paths`: makes a placed name usable, and keeps it so
* :mod:`serving`: serves what is in the store
* :mod:`heartbeat`: keeps the lease, and reports failures; :mod:`copies`: reports what counts as a
  copy; :mod:`reports`: fits both into their limits. Pure
* :mod:`stalls`: reports what waits for a disk that hangs
* :mod:`guard`: asks the trackers before a copy is evicted
* :mod:`bound`: reads what is still at its origin; :mod:`placed_jobs` repeats and reports that;
  :mod:`drafts` takes the result into the store
* :mod:`agent`: the core on a real host, with the :mod:`transfers` of a peer
* :mod:`watchdog`: ends an agent that has lost its store, socket or threads
* :mod:`ownership`: one agent for each store, and one socket; :mod:`process` finds and stops it

Programs reach it through :mod:`peer.gateways`, and find it by :mod:`peer.support.agent_socket`.
"""
