"""Loads all that a long-running peer may call by itself, so that it outlasts an upgrade in place.

Short calls import large libraries, and the code for agents and origins, only when they need them.
A share or a subscriber could need them months later, when the files have been replaced. So each
calls one of these functions when it starts. ``tests/test_upgrade_in_place.py`` keeps the lists
complete.
"""

# ruff: noqa: F401

from tracker_raft.support.system.late_imports import LATE_IMPORT


def for_share() -> None:
    """Load what serving needs: deltas, the stored bases of this host, and new certificates."""
    with LATE_IMPORT:
        import numpy
        import pathspec
        import psutil
        import pyfastcdc
        import zstandard

        import peer.fleet.agent_socket.connection
        import peer.fleet.delta.pushed_files
        import peer.fleet.fetching.found_store
        import peer.fleet.fetching.lapsed_links
        import peer.fleet.fetching.tracker_silence
        import peer.fleet.store.local.directory
        import peer.fleet.store.local.journal
        import peer.fleet.store.local.places
        import peer.fleet.store.store
        import tracker_raft.identity.authority
        import tracker_raft.identity.issuer


def for_subscriber() -> None:
    """Load that too, and what fetching needs if an agent starts or a name gets an origin. An agent
    needs the same."""
    for_share()
    with LATE_IMPORT:
        import peer.fleet.fetching.agent_file
        import peer.fleet.fetching.stored_file
        import peer.fleet.fetching.stored_path
        import peer.fleet.fetching.through_agent
        import peer.fleet.following.forkers
        import peer.fleet.following.under_uwsgi
        import peer.fleet.store.local.linked
        import peer.origins.bound_names
        import peer.origins.credentials
        import peer.origins.http
        import peer.origins.hub
        import peer.origins.last_resort
        import peer.origins.lingering
        import peer.origins.local
        import peer.origins.oci.origin
        import peer.origins.others
        import peer.origins.publishing
        import peer.origins.rereading
        import peer.origins.s3
        import peer.origins.spool
        import peer.reading.file_object
        import peer.support.scratch
        import tracker_raft.fleet.client.verdict.tally
        import tracker_raft.origins.reading_client
