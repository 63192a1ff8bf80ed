"""Brings a new version to the hosts of a placed reference without taking them all down. Pure.

A reference such as ``models/a@stable`` names one version, its *target*. Each host loads a version
into its server by a command that can fail, hang, or kill the machine. So the trackers record what
each host runs, and let only a few hosts switch at a time.

Terms
-----
* A *member* is a live agent on which the reference is placed, unless it is only preheated there.
* The *limit* (``--at-once``) is the number of servers that releases may take out of service.
* A *turn* is the permission of one host to switch. Members that wait for one are in the *queue*.
* A host is *down* from a failure until a command succeeds there. It counts against the limit.
* A *release* is the period in which the reference names one version. It *completes* when all
  members run that version, and a *server*, a host with a switch command, is among them.
* The *last good* version is that of the latest complete release that was not undone.
* A host *lags* if releases come faster than it can follow. It may finish a superseded version.
* A failure on any other version is a *verdict*, and *halts* the rollout: no host gets a turn. A
  failure on the last good version halts nothing, and the host tries again after a pause.

Example
-------
Hosts a, b and c run v1, which is the last good version, and the limit is 1. The tag moves to v2.
All three fetch it and ask. Host a gets the turn, and b and c are queued. The command fails on a,
which halts the rollout, and so does its return to v1: a is down. The tag moves to v3, which ends
the halt. Only a may try v3, because it has used up the limit and has nothing to lose. Once it runs
v3, b gets its turn, and then c. Now v3 is the last good version.

Modules, in the order to read them
----------------------------------
* :mod:`rows`: what is recorded of each host, and of the last good version
* :mod:`rollout`: the rows of one reference, and which hosts may begin
* :mod:`transitions`: how a row changes when its host reports, falls silent or restarts
* :mod:`review`: what the rest of the state means for a row, and when a rollout is complete
* :mod:`machines`: which failures have ended with their machines
* :mod:`service`: what an absent server means, and which new server replaces a lost one
* :mod:`releases`: the history of a reference and its ways back; :mod:`recorder` keeps it
* :mod:`provisional`: which changes of jobs a later job may take out of a failed release
* :mod:`table`: applies operations and events to all rollouts; :mod:`stored` stores their rows
* :mod:`catch_up`: how the rows follow an event that can concern every host
* :mod:`backlog`: the work that an entry leaves to later ones; :mod:`slices` does it
* :mod:`members` finds the members, :mod:`limits` stores the limits, and :mod:`soaks` the soaks
* :mod:`replies`, :mod:`progress` and :mod:`events`: what agents and people are told
* :mod:`cluster`: chooses between these rules and those of cluster version 5
"""
