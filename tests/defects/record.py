"""The track record: every defect of safety or liveness, by the promise that it broke."""

from __future__ import annotations

import math
from selectors import DefaultSelector

from peer.fleet.agent import trial
from peer.fleet.pushing import bare_name, suspects
from tests.defects import corrections as without
from tests.defects.corrections import both, instead, never
from tests.defects.defect import ByFleet, BySimulation, ByTest, Covered, Defect
from tests.sim.mutations import consensus, members
from tracker_raft.machine import sessions, tracker_machine, wide_dict
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.node import tracker
from tracker_raft.protocol.founding import Founding
from tracker_raft.protocol.wire import FrameDecoder
from tracker_raft.raft.dispatch import Dispatcher
from tracker_raft.raft.election import driver, timeout, transfer
from tracker_raft.raft.election.policy import Elections
from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.engine import filters, replication
from tracker_raft.raft.log import records, segments
from tracker_raft.raft.log.journal import SEGMENT_BYTES
from tracker_raft.raft.log.segments import SegmentFiles
from tracker_raft.raft.membership.attested import Attested
from tracker_raft.raft.membership.configuration import ClusterMember
from tracker_raft.raft.membership.members import AllowedNodes, Membership
from tracker_raft.raft.proposals import forwarding
from tracker_raft.raft.reconfiguration.leader import Reconfiguration
from tracker_raft.raft.snapshot.manager import SnapshotManager
from tracker_raft.raft.startup.stored_members import StoredMembers
from tracker_raft.raft.transport.append_epochs import AppendEpochs
from tracker_raft.server import backups, requests, session_owners, watches
from tracker_raft.support.net import sockets
from tracker_raft.support.net.budgets import Budget, SessionShares
from tracker_raft.support.output.rare_log import RareLog
from tracker_raft.support.system.descriptors import Spare
from tracker_raft.support.system.few_events import FewEvents
from tracker_raft.versions import Features

ELECTIONS = "sim/test_elections.py::"
MEMBERS = "sim/test_member_stories.py::"
RARE = "sim/test_rare_stories.py::test_a_rare_story_holds_and_its_canary_does_not"
RAFT = "unit/tracker_raft/raft/"
POLICY = f"{RAFT}election/test_policy.py::"
EPOCHS = f"{RAFT}transport/test_append_epochs.py::"
ROUNDS = "unit/tracker_raft/server/test_connection.py::"
EDITED = "integration/tracker_raft/node/test_edited_options.py::"

LIBRARY = "study of PySyncObj"
"""Its source was read, and experiments were made with it, before it was used here."""
SIMULATION = "simulation, seed not recorded"
FUZZING, ATTACK = "fuzzing", "attack on a cluster"
TRIAL, MEASUREMENT, UNKNOWN = "trial with faults", "measurement", "not recorded"


def seed(number: int, option: str = "") -> str:
    """Found by this seed of the simulation, as ``python -m tests.sim`` takes it."""
    return f"simulation, `--seed {number}{option and ' '}{option}`"


RECORD: dict[str, dict[str, Defect]] = {
    "Durable writes": {
        "truncated-entries": Defect(
            "A follower truncated matching entries when an append was repeated (S1).",
            "2026-11-22",
            LIBRARY,
            BySimulation("no trim (S1)"),
        ),
        "old-acknowledgement": Defect(
            "An acknowledgement of an earlier leadership counted in a later one (S2).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                consensus.no_term,
                "sim/test_simulation.py::test_a_late_acknowledgement_counts_only_for_a_mutant",
                r"committed \d+ of term 3, on disk at",
            ),
        ),
        "unverified-snapshot": Defect(
            "A snapshot that failed to load was acknowledged, and replaced the good one (S3).",
            "2026-11-22",
            LIBRARY,
            BySimulation("snapshot installed unverified (S3)"),
        ),
        "nothing-synced": Defect(
            "Log and snapshots were never synced: a power loss took acknowledged writes (S4).",
            "2026-11-22",
            LIBRARY,
            BySimulation("no sync before a promise (S4)"),
        ),
        "leader-without-disk": Defect(
            "A leader counted itself before its own disk had the entry (S5).",
            "2026-11-22",
            LIBRARY,
            BySimulation("a leader counts itself before its disk (S5)"),
        ),
        "log-cut-early": Defect(
            "A crash during compaction lost most of the log (S6).",
            "2026-11-22",
            LIBRARY,
            BySimulation("compaction before the snapshot is durable (S6)"),
        ),
        "log-without-snapshot": Defect(
            "A truncated log without its snapshot started with an empty state (S8).",
            "2026-11-22",
            LIBRARY,
            BySimulation("a cut log without a snapshot starts empty (S8)"),
        ),
        "damage-cut-off": Defect(
            "A flipped bit before the last batch passed for a torn write: synced entries were cut "
            "off.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                instead(records, "_later_batch_follows", lambda *_: False),
                f"{RAFT}log/test_records.py::"
                "test_a_flip_before_the_last_batch_is_damage_wherever_it_is",
                r"assert False == \(0 < \d+\)",
            ),
        ),
        "oversized-record": Defect(
            "An entry too large to be read back was written, acknowledged, and cut off at the next "
            "start.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                without.RECORDS_OF_ANY_SIZE,
                f"{RAFT}log/test_journal.py::"
                "test_a_record_too_large_to_be_read_back_is_not_written",
                "DID NOT RAISE LocalError",
            ),
        ),
        "killed-before-sync": Defect(
            "What a killed process had written and not synced counted as durable in the next one.",
            "2026-11-22",
            seed(1034),
            ByTest(
                without.WRITTEN_COUNTS_AS_SYNCED,
                f"{RAFT}log/test_journal.py::"
                "test_what_a_killed_process_wrote_is_synced_before_it_counts",
                r"'sync' in \['read', 'read', 'sync_names'\]",
            ),
        ),
        "lone-leader": Defect(
            "A tracker alone committed the first entry of its term before it was durable.",
            "2026-11-22",
            seed(1034),
            ByTest(
                without.LONE_LEADER_AT_ONCE,
                "sim/test_simulation.py::test_what_a_seed_found_stays_mended[1034]",
                r"committed 2 of term 1, on disk at \[\]",
            ),
        ),
        "truncation-durable-early": Defect(
            "Entries behind a truncation counted as durable before the truncation was.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                consensus.truncation_durable_at_once,
                f"{RARE}[a truncation is durable at once]",
                r"had entry \d+ of term \d+ on disk, now",
            ),
        ),
        "failed-snapshot-renamed": Defect(
            "A snapshot was put in place although a write of it had failed.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                without.RENAMED_AFTER_A_FAILED_WRITE,
                f"{RAFT}snapshot/test_manager.py::"
                "test_a_snapshot_that_cannot_be_written_leaves_all_as_it_was",
                r"assert \(Snapshot\(.* == \(Snapshot\(",
            ),
        ),
        "older-snapshot-renamed": Defect(
            "A snapshot in progress replaced a newer one that had just been received.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                never(SnapshotManager, "_give_up_making"),
                f"{RAFT}snapshot/test_manager.py::"
                "test_one_that_is_being_made_never_replaces_the_newer_that_came",
                r"assert lagging\.file\(\) == leader\.file\(\)",
            ),
        ),
        "lost-segment": Defect(
            "A log whose newest segment was deleted or cut short looked complete.",
            "2026-12-01",
            TRIAL,
            ByTest(
                both(never(SegmentFiles, "_require_newest"), never(SegmentFiles, "_require_whole")),
                f"{RAFT}log/test_journal_damage.py::"
                "test_a_newest_segment_that_is_short_missing_or_blank_is_damage",
                "DID NOT RAISE Damaged",
            ),
        ),
        "lost-newest-files": Defect(
            "A log looked complete that had lost its newest segments and the file naming them.",
            "2026-12-24",
            seed(5374, "--damage"),
            ByTest(
                never(SegmentFiles, "_require_head"),
                f"{RAFT}log/test_journal_damage.py::test_a_journal_without_its_head_is_damage",
                "DID NOT RAISE Damaged",
            ),
        ),
        "removed-directory": Defect(
            "Trackers acknowledged writes after their data directories had been removed.",
            "2026-12-18",
            UNKNOWN,
            ByTest(
                never(tracker, "require_there"),
                "unit/tracker_raft/node/test_node.py::"
                "test_a_directory_that_is_gone_is_noticed[replaced]",
                "DID NOT RAISE OSError",
            ),
        ),
    },
    "One order": {
        "unproved-commit": Defect(
            "A message that proved nothing about the log moved the commit index (S16).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                consensus.no_clamp,
                f"{RARE}[no clamp (S16)]",
                r"committed at index \d+ term 1, .* was committed there before",
            ),
        ),
        "no-checksum": Defect(
            "A flipped bit in the log was applied as data (S7).",
            "2026-11-22",
            LIBRARY,
            BySimulation("no checksum (S7)"),
        ),
        "truncated-applied": Defect(
            "Entries that had been applied were truncated, with a line in the log (S10).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                consensus.truncates_applied,
                f"{RARE}[what was applied is truncated (S10)]",
                r"applied \d+, committed \d+",
            ),
        ),
        "method-numbers": Defect(
            "A new operation changed the meaning of logged ones: they were logged by number (S13).",
            "2026-11-22",
            LIBRARY,
            Covered(
                "interop/test_golden_journal.py::"
                "test_the_golden_journal_is_read_up_to_each_segment",
                "the correction is the format of log entries, and nothing reads another one",
            ),
        ),
        "forgotten-vote": Defect(
            "A vote was not on disk: a restarted tracker voted twice in a term (S4).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                consensus.vote_forgotten,
                f"{ELECTIONS}test_a_vote_survives_the_process_that_gave_it",
                r"n3 voted for n1 in term 50, then for n2",
            ),
        ),
        "vote-counted-twice": Defect(
            "A vote that was sent twice counted twice: one confused member of five could elect a "
            "leader.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                instead(Dispatcher, "_is_new_vote", lambda *_: True),
                f"{RAFT}test_dispatch.py::test_a_vote_counts_once_whatever_its_sender_says_between",
                r"Role\.LEADER: 2> is <Role\.CANDIDATE",
            ),
        ),
        "emptied-member": Defect(
            "A tracker that had lost its disk came back under its old id, voted and led.",
            "2026-11-22",
            LIBRARY,
            ByTest(
                both(
                    never(AllowedNodes, "judge"), instead(ClusterMember, "is_of", lambda *_: True)
                ),
                f"{RAFT}membership/test_members.py::"
                "test_an_emptied_directory_is_refused_and_told_what_to_do",
                r"assert refusal is not None",
            ),
        ),
        "two-changes": Defect(
            "A second change of the members began before the first was committed (S14).",
            "2026-11-22",
            LIBRARY,
            BySimulation("a second change before the first is committed (S14)"),
        ),
        "late-members": Defect(
            "A change of the members counted from its commit on, not from its append (S14).",
            "2026-11-22",
            LIBRARY,
            BySimulation("members change at the commit only (S14)"),
        ),
        "truncated-change": Defect(
            "A change of the members stayed in force after its entry was truncated (S14).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                members.kept_when_cut,
                f"{MEMBERS}test_a_change_that_was_not_committed_is_taken_back[0]",
                r"has the changes at \[\d+, \d+\] and none of them is committed",
            ),
        ),
        "snapshot-without-members": Defect(
            "A snapshot had other members than those at its own entry (S14).",
            "2026-11-22",
            LIBRARY,
            BySimulation("a snapshot without its members (S14)"),
        ),
        "members-forgotten": Defect(
            "Newer members were committed, so those at the entry of a snapshot were forgotten.",
            "2026-11-22",
            seed(1054, "--members"),
            ByTest(
                without.MEMBERS_FORGOTTEN_EARLY,
                f"{RAFT}membership/test_members.py::"
                "test_a_snapshot_has_the_members_of_its_own_index",
                r"IndexError: list index out of range",
            ),
        ),
        "deleted-lock": Defect(
            "A second tracker started in a data directory whose `lock` file had been deleted. Both "
            "wrote one log, and both voted.",
            "2026-12-23",
            UNKNOWN,
            ByTest(
                without.ONLY_A_FILE_IS_LOCKED,
                "unit/tracker_raft/node/test_node.py::test_a_directory_has_one_process[True]",
                "DID NOT RAISE LocalError",
            ),
        ),
        "longer-list": Defect(
            "A lone tracker was restarted with a list of three. The two new ones had founded a "
            "cluster, and it followed their log with its own state.",
            "2027-01-04",
            TRIAL,
            ByTest(
                never(StoredMembers, "_check_options"),
                f"{EDITED}test_a_lone_tracker_refuses_a_longer_list_and_grows_by_add_node[False]",
                "DID NOT RAISE LocalError",
            ),
        ),
    },
    "True answers": {
        "second-founding": Defect(
            "Trackers without their volumes founded an empty cluster with the same secret, and "
            "clients took it for theirs.",
            "2027-01-08",
            TRIAL,
            ByTest(
                instead(Founding, "suits", lambda *_: True),
                "integration/tracker_raft/node/test_second_founding.py::"
                "test_an_identity_of_the_last_release_learns_the_founding_at_its_first_call",
                "DID NOT RAISE P2PError",
            ),
        ),
        "answer-from-anyone": Defect(
            "An answer to a forwarded write was accepted from a tracker that was not asked.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                without.ANSWERED_BY_ANYONE,
                f"{RAFT}proposals/test_queue.py::"
                "test_only_who_was_given_operations_answers_for_them",
                r"assert \{'a': 'ok'\} == \{\}",
            ),
        ),
        "late-attempt": Defect(
            "A last attempt, sent too late to be answered, turned 'not run' into 'unknown'.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                without.TRIED_TO_THE_END,
                "integration/tracker_raft/client/test_client_exactly_once.py::"
                "test_a_definite_failure_is_not_spoiled_by_a_last_attempt_sent_too_late",
                r"OutcomeUnknown: publish may or may not have happened",
            ),
        ),
        "reused-number": Defect(
            "A write with the number of another one was answered with the other one's success.",
            "2026-12-01",
            ATTACK,
            ByTest(
                instead(sessions, "is_same", lambda *_: True),
                "integration/tracker_raft/server/test_session_secrets.py::"
                "test_a_number_that_comes_again_with_another_operation_is_not_answered_by_the_first",
                r'\["error"\] == "session_expired"',
            ),
        ),
        "guessed-session": Defect(
            "Whoever guessed the number of a request session could write in it.",
            "2026-12-01",
            ATTACK,
            ByTest(
                never(session_owners, "_judge"),
                "integration/tracker_raft/server/test_session_secrets.py::"
                "test_a_session_with_a_secret_is_used_only_by_who_shows_it",
                r'stolen\["error"\] == "session_expired"',
            ),
        ),
        "read-from-anyone": Defect(
            "A tracker that was not asked could settle a linearizable read, with an old index.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                without.READS_GRANTED_BY_ANYONE,
                f"{RAFT}proposals/test_read_index.py::test_only_who_was_asked_grants_a_read",
                r"\[\('a', 'ok'\)\] == \[\]",
            ),
        ),
        "answer-to-another-process": Defect(
            "A tracker that was started again took answers to its former process for answers to "
            "its own requests: a write that never ran was reported as done.",
            "2026-12-23",
            seed(33, "--identity"),
            ByTest(
                never(forwarding.Forwarding, "link_lost"),
                f"{RAFT}proposals/test_forwarding.py::"
                "test_what_was_asked_over_a_broken_link_is_not_answered",
                r"\('n2', 'read_at'\)",
            ),
        ),
        "action-listed-twice": Defect(
            "After a failover the audit trail had a change of the members twice.",
            "2026-12-23",
            seed(1, "--identity"),
            BySimulation("a repeated note is another change"),
        ),
        "dropped-signature": Defect(
            "A tracker that had just restarted logged writes without their signatures. Hosts "
            "refused such a version, and a repeated write passed for another one.",
            "2026-12-26",
            TRIAL,
            ByTest(
                never(requests, "_too_early"),
                "unit/tracker_raft/server/test_requests.py::"
                "test_a_tracker_that_cannot_catch_up_logs_no_unsigned_write",
                r"assert \(\[3, 2, 1\], ",
            ),
        ),
        "repeated-place": Defect(
            "The reply to a repeated write named the place of the repeat in the log. A watch from "
            "there missed changes.",
            "2026-12-01",
            TRIAL,
            ByTest(
                never(tracker_machine, "_places_of"),
                "integration/tracker_raft/server/test_session_secrets.py::"
                "test_a_repeat_is_told_the_place_of_the_first_run",
                r"\{'at': \(\d+, 0\)\} != \{'at': \(\d+, 0\)\}",
            ),
        ),
    },
    "No input stops a tracker": {
        "raising-operation": Defect(
            "An operation that raised was applied again for ever, on all trackers (S12).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                without.REFUSALS_ARE_RAISED,
                "sim/test_simulation.py::test_what_a_seed_found_stays_mended[1]",
                r"stopped: [A-Z]\w+\(",
            ),
        ),
        "split-entry": Defect(
            "An entry near the batch size was split wrongly, and raised on followers (S15).",
            "2026-11-22",
            LIBRARY,
            ByTest(
                without.ENTRIES_AS_LARGE_AS_A_BATCH,
                f"{RAFT}engine/test_filters.py::test_s15_the_largest_entry_is_sent_whole",
                r"RuntimeError: pickle is not used",
            ),
        ),
        "malformed-forward": Defect(
            "A forwarded operation that nobody knows, or that does not decode, entered the log and "
            "stopped every tracker.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                instead(forwarding, "check_forwarded", lambda *packed: [""] * len(packed)),
                f"{RAFT}proposals/test_forwarding.py::"
                "test_only_one_known_operation_comes_into_the_log",
                "only the other one is logged",
            ),
        ),
        "used-up-terms": Defect(
            "One message with a huge term used up the terms: no leader could be elected any more.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                both(
                    instead(filters, "TERM_JUMP_MAX", 2**64),
                    instead(driver, "TERM_JUMP_MAX", 2**64),
                ),
                f"{ELECTIONS}test_one_message_does_not_use_up_the_terms[term_hint]",
                r"assert \d{19} < 100",
            ),
        ),
        "believed-removal": Defect(
            "One message of a stranger made a tracker believe that it was removed, and stop.",
            "2026-12-01",
            ATTACK,
            ByTest(
                instead(Membership, "_vouched", lambda *_, **__: True),
                f"{RAFT}membership/test_attested.py::"
                "test_a_list_that_a_minority_seals_is_not_believed",
                r"assert not one\.shown\(forged, of\)",
            ),
        ),
        "last-descriptor": Defect(
            "Idle clients took the last file descriptor: the next segment of the log failed, and "
            "with it the tracker.",
            "2026-12-01",
            ATTACK,
            ByTest(
                never(Spare, "take"),
                f"{RAFT}log/test_directory.py::"
                "test_the_next_segment_is_opened_when_all_descriptors_are_taken",
                r"Too many open files",
            ),
        ),
        "unset-field": Defect(
            "One request with an unset field raised within a step, and stopped the tracker.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.NO_BOUNDARY,
                "integration/tracker_raft/server/test_serving.py::"
                "test_what_is_raised_deeper_stays_with_its_connection[a local query]",
                r"assert fatal == \[\]",
            ),
        ),
        "malformed-journal": Defect(
            "A header of the log with wrong fields ended the start in a traceback.",
            "2026-12-01",
            FUZZING,
            ByTest(
                instead(segments, "_HEADER_TYPES", {}),
                "fuzz/test_fuzz.py::test_a_decoder_refuses_in_words_or_gives_a_value[journal]",
                r"KeyError",
            ),
        ),
        "malformed-snapshot": Defect(
            "A snapshot with right checksums and impossible rows was loaded, and broke the tracker "
            "later.",
            "2026-12-01",
            FUZZING,
            ByTest(
                never(row_checks, "check"),
                "unit/tracker_raft/machine/snapshot/test_row_checks.py::"
                "test_a_field_of_another_kind_is_damage_or_a_state_that_works['a/../b']",
                "TypeError",
            ),
        ),
        "endless-snapshot": Defect(
            "A crafted snapshot with changes out of order was loaded; the next one never ended.",
            "2026-12-22",
            "reproducing `malformed-snapshot`",
            ByTest(
                without.CHANGES_IN_ANY_ORDER,
                "unit/tracker_raft/machine/snapshot/test_row_checks.py::test_changes_out_of_order_are_damage",
                "DID NOT RAISE Damaged",
            ),
        ),
        "endless-list": Defect(
            "A long text in place of a list of operations held a tracker for minutes.",
            "2026-12-01",
            UNKNOWN,
            ByTest(
                without.A_TEXT_IS_A_LIST,
                f"{RAFT}proposals/test_forwarding.py::"
                "test_a_message_that_makes_no_sense_costs_the_link_and_no_more"
                "[{'type': 'forward', 'batch': 1, 'left_ms': 5, 'ops': 'a text'}]",
                r"assert \[\] == \['n2'\]",
            ),
        ),
        "snapshot-parts": Defect(
            "A client that requested thousands of parts of a snapshot at once kept others waiting "
            "for 10 s.",
            "2026-12-18",
            UNKNOWN,
            ByTest(
                instead(backups, "READING_MAX", 1_000),
                "integration/tracker_raft/server/test_serving.py::"
                "test_few_parts_of_a_snapshot_are_read_from_disk_at_a_time",
                r"assert set\(\) == \{'busy'\}",
            ),
        ),
        "crafted-backup": Defect(
            "A crafted backup made a cluster that could not be started.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.ANY_BACKUP,
                "integration/tracker_raft/admin/backup/test_backup_files.py::"
                f"test_an_entry_that_no_cluster_could_come_to_is_refused[{2**62 + 1}]",
                "DID NOT RAISE Damaged",
            ),
        ),
        "linked-stranger": Defect(
            "A stranger that claimed a longer log was linked. Its terms counted, and no leader was "
            "ever elected again.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.LINKED_FOR_BEING_AHEAD,
                f"{RAFT}membership/test_members.py::test_being_ahead_is_no_reason_to_be_linked",
                r"assert here\.judge\(one\) is not None",
            ),
        ),
        "greedy-client": Defect(
            "A client that had used up its slice was first in the next one: one packet kept all "
            "others waiting for 8.7 s.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.LAST_OUT_FIRST_IN,
                f"{ROUNDS}test_who_asks_for_little_is_served_in_the_next_round",
                r"AssertionError: and the greedy share the rest",
            ),
        ),
        "failed-round": Defect(
            "An exception in one request ended the round of all clients that waited. They were "
            "never answered.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.NO_BOUNDARY,
                f"{ROUNDS}test_a_connection_that_fails_in_its_time_slice_costs_the_others_nothing",
                r"RuntimeError: a defect",
            ),
        ),
        "unlimited-buffers": Defect(
            "Half requests and unread replies had no limit over all connections, and could fill "
            "the memory.",
            "2026-12-01",
            ATTACK,
            ByTest(
                never(Budget, "yields"),
                "unit/tracker_raft/server/test_buffers.py::"
                "test_all_connections_share_one_limit[incoming]",
                r"assert 306 <= 100",
            ),
        ),
        "taken-sessions": Defect(
            "One client could open all request sessions in 13 s. For an hour after that, nobody "
            "else could write.",
            "2026-12-01",
            ATTACK,
            ByTest(
                never(SessionShares, "check"),
                "unit/tracker_raft/support/net/test_budgets.py::"
                "test_no_connection_and_no_source_opens_all_sessions",
                r"assert 9999 <= 100",
            ),
        ),
        "taken-backups": Defect(
            "One client could keep all others from taking a backup.",
            "2026-12-18",
            ATTACK,
            ByTest(
                without.FIRST_COME_FIRST_SERVED,
                "integration/tracker_raft/server/test_serving.py::test_nobody_is_kept_from_a_backup",
                r"limit (4|1024); 0 of them of this connection",
            ),
        ),
        "flooded-log": Defect(
            "Each connection that broke the protocol wrote a line to the tracker's log file, which "
            "could fill the disk.",
            "2026-12-18",
            ATTACK,
            ByTest(
                instead(RareLog, "due", lambda *_: ""),
                "integration/tracker_raft/server/test_garbage.py::"
                "test_clients_that_break_the_protocol_again_and_again_do_not_fill_the_log",
                r"assert 100 == 1",
            ),
        ),
        "half-requests": Defect(
            "Half requests of closed connections stayed in memory until Python collected garbage, "
            "and no limit counted them.",
            "2026-12-23",
            ATTACK,
            ByTest(
                never(FrameDecoder, "clear"),
                "integration/tracker_raft/server/test_client_connections.py::"
                "test_what_a_closed_connection_had_sent_is_forgotten_at_once",
                r"assert \d+ == 0",
            ),
        ),
        "many-prefixes": Defect(
            "Beside watches of hundreds of prefixes, a batch of long names held the event loop for "
            "half a second.",
            "2026-12-23",
            ATTACK,
            ByTest(
                instead(watches, "ITERATION_S", 60.0),
                "unit/tracker_raft/server/test_watches.py::"
                "test_many_changes_are_examined_in_several_iterations",
                r"the last changes are left for the next iteration",
            ),
        ),
        "closed-together": Defect(
            "Connections that were closed at once were all handled in one round: 4,000 held the "
            "event loop for 0.15 s.",
            "2026-12-23",
            ATTACK,
            ByTest(
                instead(FewEvents, "select", DefaultSelector.select),
                "unit/tracker_raft/support/system/test_few_events.py::"
                "test_a_crowd_is_reported_in_parts_and_in_order",
                r"assert \[42, 42, 42\] == \[16, 16, 10\]",
            ),
        ),
    },
    "A leader, and progress": {
        "needless-elections": Defect(
            "A follower that did not hear the leader deposed it again and again.",
            "2026-11-22",
            LIBRARY,
            ByTest(
                consensus.not_sticky,
                f"{RARE}[no stickiness]",
                r"was deposed by \w+ though it was healthy",
            ),
        ),
        "slow-sync": Defect(
            "A sync longer than the election time-out deposed a healthy leader.",
            "2026-11-22",
            SIMULATION,
            ByTest(
                consensus.disk_is_life,
                f"{RARE}[a slow disk is taken for death]",
                r"was deposed by \w+ though it was healthy",
            ),
        ),
        "endless-conflict": Defect(
            "A follower with a conflict in its log never caught up: later requests undid the one "
            "that helped.",
            "2026-11-22",
            seed(1),
            ByTest(
                instead(AppendEpochs, "current", lambda self, node, message: message),
                f"{EPOCHS}test_a_follower_with_a_conflict_catches_up_though_appends_are_sent_ahead",
                r"assert rounds is not None",
            ),
        ),
        "repeated-appends": Defect(
            "A leader sent everything in flight again for each acknowledgement.",
            "2026-11-22",
            LIBRARY,
            ByTest(
                without.SENT_AGAIN_FOR_EACH_ANSWER,
                f"{RAFT}engine/test_engine.py::"
                "test_an_acknowledgement_does_not_send_what_is_in_flight_again",
                r"assert \[(\[\], )?\[\(b'",
            ),
        ),
        "deaf-after-start": Defect(
            "A tracker that applied a long log did not respond, and was taken for dead.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                instead(replication, "APPLY_BYTES_MAX", 2**60),
                f"{RAFT}engine/test_engine.py::test_a_long_log_is_applied_in_slices",
                r"assert \(10 - 0\) <= 4",
            ),
        ),
        "lagging-candidate": Defect(
            "A candidate that lagged behind kept better ones waiting for a time-out.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                never(Elections, "_campaign_at"),
                f"{POLICY}test_a_worse_log_is_refused_and_overtaken_at_once",
                r"Right contains one more item: AskPreVotes",
            ),
        ),
        "revived-belief": Defect(
            "Time-outs grew on a busy machine, and two candidates held each other's requests.",
            "2026-11-22",
            MEASUREMENT,
            ByTest(
                without.SILENCE_IS_FORGOTTEN,
                f"{POLICY}test_a_belief_that_ended_does_not_come_back_with_a_longer_time_out",
                r"IndexError: list index out of range",
            ),
        ),
        "paused-machine": Defect(
            "A machine that stopped for a moment deposed the leader that had stopped with it.",
            "2026-11-22",
            MEASUREMENT,
            ByTest(
                never(Elections, "_look_again"),
                f"{POLICY}test_who_stood_still_itself_looks_again_before_it_stands",
                r"Left contains one more item: AskPreVotes",
            ),
        ),
        "replaced-leader": Defect(
            "A leader that returned from a short network failure deposed its healthy successor.",
            "2026-11-22",
            "simulated scenario",
            ByTest(
                without.HINT_OF_A_LED_TERM_IS_A_CALL,
                f"{POLICY}test_a_leader_that_was_replaced_does_not_stand_against_its_successor",
                r"Left contains one more item: Campaign",
            ),
        ),
        "cancelled-transfer": Defect(
            "A heartbeat right behind the request to take over cancelled a leadership transfer.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                without.APPEND_CANCELS_A_TRANSFER,
                f"{POLICY}test_a_sign_of_life_behind_the_word_to_stand_does_not_take_it_back",
                r"Right contains one more item: Campaign",
            ),
        ),
        "sleeping-successor": Defect(
            "Leadership was transferred to a paused tracker, which campaigned when it woke up.",
            "2026-11-22",
            UNKNOWN,
            ByTest(
                instead(transfer, "HEARTBEATS_FRESH", math.inf),
                f"{RAFT}election/test_leadership_transfer.py::"
                "test_a_member_that_stands_still_is_not_told",
                r"assert \['n3'\] == \[\]",
            ),
        ),
        "removed-unaware": Defect(
            "A tracker that slept through its own removal and that of all it knew ran on for ever.",
            "2026-12-01",
            TRIAL,
            ByTest(
                never(Membership, "_note_gone"),
                f"{MEMBERS}"
                "test_a_node_that_sleeps_through_its_own_removal_and_all_others_learns_it[0]",
                r"assert it\.until\(lambda: away\.removed\)",
            ),
        ),
        "slow-disks": Defect(
            "With syncs of 200 ms no leader was elected after the old one died.",
            "2026-12-01",
            TRIAL,
            ByTest(
                instead(ElectionTimeout, "vote_s", lambda *_: 0.0),
                "sim/test_slow_disks.py::"
                "test_a_dead_leader_is_replaced_where_syncs_are_slow[5.0-0.4-0]",
                r"replica\.term <= term \+ 2",
            ),
        ),
        "busy-machine": Defect(
            "On a busy machine a leader was deposed up to 21 times a minute.",
            "2026-12-01",
            MEASUREMENT,
            ByTest(
                instead(timeout, "LATE_FACTOR", 0.0),
                f"{RAFT}election/test_timeout.py::test_a_busy_machine_is_noticed_within_seconds",
                r"assert 0\.2 > \(2 \* 0\.2\)",
            ),
        ),
        "listing-clients": Defect(
            "Four connections that listed names without a pause deposed the leader.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.CLIENTS_BEFORE_CONSENSUS,
                f"{ROUNDS}test_what_others_caused_is_done_before_a_flood_goes_on",
                r"At index 1 diff: .* != 'consensus'",
            ),
        ),
        "half-open-links": Defect(
            "Half-open connections to the port of a tracker kept the other trackers out.",
            "2026-12-01",
            ATTACK,
            ByTest(
                without.NEWCOMERS_STAY_OUT,
                "unit/tracker_raft/support/net/test_admission.py::"
                "test_a_crowd_that_says_nothing_makes_room_for_who_comes",
                r"AssertionError: the oldest of the source that has most",
            ),
        ),
        "malformed-address": Defect(
            "A malformed address of one tracker ended the task that connects to it. It was cut off "
            "until the others were restarted.",
            "2026-12-01",
            TRIAL,
            ByTest(
                without.A_MALFORMED_ADDRESS_ENDS_DIALLING,
                "integration/tracker_raft/raft/test_links.py::"
                "test_a_member_whose_address_is_malformed_is_found_by_what_it_says",
                r"AssertionError: nobody dials it any more",
            ),
        ),
        "long-leave": Defect(
            "A peer that left 100,000 contents at once held every tracker for a second, and "
            "deposed the leader.",
            "2026-12-18",
            UNKNOWN,
            ByTest(
                instead(Features.bounded_swarms, "since", 99),
                "unit/tracker_raft/machine/swarm/test_swarm_table.py::"
                "test_a_peer_that_leaves_everything_keeps_no_tracker_busy_for_long",
                r"assert \(1, 1\) == \(2, 8\)",
            ),
        ),
        "growing-tables": Defect(
            "With 1.4 million names all trackers paused at once while a table grew.",
            "2026-11-29",
            MEASUREMENT,
            ByTest(
                instead(wide_dict, "_MASK", 0),
                "unit/tracker_raft/machine/test_wide_dict.py::"
                "test_no_more_than_a_small_part_of_it_is_ever_moved_at_once",
                r"assert 0 < moved < len\(wide\) / 4",
            ),
        ),
        "undone-transfer": Defect(
            "A leader that had transferred its leadership heard of the new term too early, and "
            "took its place back.",
            "2026-11-22",
            MEASUREMENT,
            ByTest(
                both(without.HINT_BEFORE_THE_VOTE_IS_DURABLE, without.HINT_OF_A_LED_TERM_IS_A_CALL),
                f"{ELECTIONS}test_a_leader_hands_over_although_the_disks_are_slow",
                r"replica\.term == before \+ 1",
            ),
        ),
        "lost-vote": Defect(
            "On a busy machine one lost vote left a cluster without a leader for seconds.",
            "2026-12-01",
            UNKNOWN,
            ByTest(
                instead(ElectionTimeout, "reply_s", ElectionTimeout.timeout_s),
                f"{RAFT}election/test_timeout.py::"
                "test_an_answer_is_not_waited_for_as_long_as_a_leader",
                r"assert TIMEOUT_S \* 2 < timeout\.reply_s",
            ),
        ),
        "delayed-votes": Defect(
            "Where the kernel paces connections by default (bbr), votes were delayed by up to "
            "100 ms.",
            "2026-11-22",
            MEASUREMENT,
            ByTest(
                never(sockets, "prompt"),
                "integration/tracker_raft/support/test_sockets.py::test_both_ends_are_prompt_before_they_are_connected",
                r"assert is_prompt\(listener\)",
            ),
        ),
        "empty-messages": Defect(
            "A leader filled the link to a lagging follower with empty messages.",
            "2026-11-22",
            SIMULATION,
            ByTest(
                without.EMPTY_MESSAGES,
                f"{RAFT}engine/test_engine.py::"
                "test_a_follower_behind_the_log_is_sent_one_message_at_a_time",
                r"assert \d{3,} == 1",
            ),
        ),
        "busy-alone": Defect(
            "A tracker alone used a whole core while it waited for its disk.",
            "2026-11-22",
            SIMULATION,
            ByTest(
                without.STEPS_WHILE_THE_DISK_WORKS,
                "sim/test_slow_disks.py::test_a_node_alone_rests_while_its_disk_works",
                r"it takes one step after the other",
            ),
        ),
        "removed-early": Defect(
            "A tracker that was removed before it had learned anything waited for ever.",
            "2026-11-22",
            seed(53, "--members"),
            ByTest(
                instead(Attested, "retires", lambda *_, **__: False),
                f"{MEMBERS}test_a_node_that_was_removed_before_it_learned_anything_stops",
                r"n1 was removed and runs on",
            ),
        ),
        "readded-leader": Defect(
            "A tracker that lagged refused a leader that had been removed and added meanwhile.",
            "2026-11-22",
            seed(1125, "--members"),
            ByTest(
                instead(AllowedNodes, "is_shown", lambda *_: False),
                f"{MEMBERS}test_a_node_that_lags_far_behind_follows_a_leader_it_never_heard_of[0]",
                r"it\.of\(away\)\.index == newest",
            ),
        ),
        "moved-trackers": Defect(
            "Two trackers whose addresses changed at different times did not find each other.",
            "2026-11-29",
            UNKNOWN,
            ByTest(
                never(Reconfiguration, "_write_down"),
                f"{RAFT}reconfiguration/test_reconfiguration.py::"
                "test_who_moved_for_good_is_written_down_once",
                r"assert \(0, '127\.0\.0\..* == \(3, '10\.0\.0\.2",
            ),
        ),
        "recovered-tracker": Defect(
            "A recovered tracker did not start: a file of its old log was left.",
            "2026-12-01",
            UNKNOWN,
            ByTest(
                without.OLD_HEAD_IS_LEFT,
                "unit/tracker_raft/admin/backup/test_recovery.py::test_a_recovered_directory_can_be_started",
                "Damaged: ",
            ),
        ),
        "interrupted-recovery": Defect(
            "A recovered tracker that was killed during its first start never started again.",
            "2026-12-24",
            "review",
            ByTest(
                without.A_BEGUN_LOG_HIDES_THE_SNAPSHOT,
                "unit/tracker_raft/cli/test_join.py::"
                "test_a_recovered_directory_keeps_its_cluster_while_its_log_begins",
                r"assert None == 'fresh'",
            ),
        ),
        "short-segment": Defect(
            "A tracker whose log had been cut short stopped when its disk was full, instead of "
            "waiting for room.",
            "2026-12-24",
            seed(5216, "--damage"),
            ByTest(
                instead(SegmentFiles, "_is_reserved", lambda files, size: size <= SEGMENT_BYTES),
                f"{RAFT}log/test_journal_damage.py::"
                "test_a_short_segment_is_not_filled_beyond_its_end_on_a_full_disk",
                "the journal failed",
            ),
        ),
        "lost-watcher": Defect(
            "A client that only watched lost its cluster once all trackers had been replaced.",
            "2026-12-01",
            TRIAL,
            ByTest(
                without.EACH_WATCH_LEARNS_FOR_ITSELF,
                "integration/tracker_raft/client/test_client_watch.py::"
                "test_what_a_watch_learns_of_the_trackers_the_next_one_knows",
                r"assert new\.address in client\.endpoints",
            ),
        ),
        "cancelled-probe": Defect(
            "A probe that timed out in its TLS handshake left its transport running. The tracker "
            "then refused each connection that got the same descriptor.",
            "2027-01-09",
            TRIAL,
            ByTest(
                without.PROBES_LEAVE_TRANSPORTS,
                "integration/tracker_raft/support/test_tls_transport.py::"
                "test_a_dial_that_is_cancelled_at_any_turn_leaves_its_descriptor_usable[True]",
                "is used by transport",
            ),
        ),
    },
    "Agents": {
        "unwritten-binding": Defect(
            "On a full disk `rollout --wait` succeeded, and jobs got the old version.",
            "2026-12-26",
            TRIAL,
            ByFleet("failed-binding-swallowed"),
        ),
        "link-before-sync": Defect(
            "After a power cut, the path of a placed version held zeros.",
            "2026-12-26",
            TRIAL,
            ByFleet("link-before-sync"),
        ),
        "unlisted-copies": Defect(
            "After an outage of the trackers, copies counted that nobody could fetch.",
            "2026-12-26",
            TRIAL,
            ByFleet("unlisted-copies-count"),
        ),
        "swarms-not-joined": Defect(
            "An agent that had lost its lease joined only the first of its swarms again.",
            "2026-12-26",
            TRIAL,
            ByFleet("swarms-not-joined-again"),
        ),
        "silent-agent": Defect(
            "An agent with a full disk reported no failure, so `rollout --wait` never ended.",
            "2026-12-26",
            TRIAL,
            ByFleet("failures-not-reported"),
        ),
        "ten-full-hosts": Defect(
            "After ten hosts had failed, a lost copy was never replaced.",
            "2026-12-26",
            TRIAL,
            ByFleet("ten-hosts-tried"),
        ),
        "restart-moves-copies": Defect(
            "The restart of an agent moved its copies to other hosts.",
            "2026-12-26",
            TRIAL,
            ByFleet("restart-moves-copies"),
        ),
        "one-zone": Defect(
            "Copies that had ended up in one zone never spread again.",
            "2026-12-26",
            TRIAL,
            ByFleet("zones-ignored"),
        ),
        "crowded-out": Defect(
            "Kept copies of old versions left no room for a placed one.",
            "2026-12-26",
            TRIAL,
            ByFleet("kept-copies-stay"),
        ),
        "two-rotten-bits": Defect(
            "Two copies with one damaged piece each were both deleted.",
            "2026-12-26",
            TRIAL,
            ByFleet("damaged-files-dropped"),
        ),
        "changed-path": Defect(
            "A file that was replaced in a path was never noticed.",
            "2026-12-26",
            TRIAL,
            ByFleet("stamp-trusted"),
        ),
        "read-only-store": Defect(
            "A job could not read from a read-only store.",
            "2026-12-26",
            TRIAL,
            ByFleet("reading-writes"),
        ),
        "gc-frees-nothing": Defect(
            "`store gc` freed nothing if it could not reach its limit.",
            "2026-12-26",
            TRIAL,
            ByFleet("gc-gives-up"),
        ),
        "old-tag-takes-the-bare-name": Defect(
            "A job on an old tag became the newest version, without the files of untagged jobs.",
            "2027-01-01",
            TRIAL,
            ByTest(
                never(bare_name, "require_kept"),
                "sim/fleet/losses/test_nightly_jobs.py::test_the_bare_name_is_guarded_until_the_commit",
                "Conflict",
            ),
        ),
        "guessed-change": Defect(
            "A job guessed which of several changes was broken, removed good files, and succeeded.",
            "2027-01-04",
            TRIAL,
            ByTest(
                instead(suspects, "may_take_out", lambda *_: True),
                "sim/fleet/losses/test_nightly_jobs.py::test_no_job_guesses_between_two_changes"
                "[correction-first1-second1]",
                "it has guessed",
            ),
        ),
        "no-soak": Defect(
            "A version that killed its workers 3 s after the load reached every host.",
            "2027-01-01",
            TRIAL,
            ByTest(
                instead(trial, "_soak_of", lambda *_: 1.0),
                "sim/fleet/losses/test_workers.py::test_a_host_that_a_release_has_emptied_stays_counted[start]",
                "reached too many",
            ),
        ),
    },
}
"""By promise, then by name."""
DEFECTS = {name: defect for defects in RECORD.values() for name, defect in defects.items()}


def tables() -> str:
    """The tables of ``tests/defects/README.md``."""
    return "\n".join(f"{_table(promise, defects)}\n" for promise, defects in RECORD.items())


def _table(promise: str, defects: dict[str, Defect]) -> str:
    lines = [
        f"## {promise}\n",
        "| `NAME` | what happened | corrected | found by |",
        "|---|---|---|---|",
    ]
    for name, defect in defects.items():
        star = "\\*" if isinstance(defect.shown, Covered) else ""
        lines.append(f"| `{name}`{star} | {defect.what} | {defect.date} | {defect.found_by} |")
    for name, defect in defects.items():
        if isinstance(defect.shown, Covered):
            lines.append(f"\n\\* `{name}`: {defect.shown.why}.")
    return "\n".join(lines)
