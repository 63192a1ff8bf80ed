"""A pytest plugin for Windows: it decides which tests run there.

Every test of the core runs, unless :data:`LEFT_OUT` names it. If a test fails by a fault of the
product, mend that: only a test that assumes POSIX, or needs what Wine lacks, belongs in the list.
"""

import _winapi
import asyncio
import ctypes
import os
import re
from itertools import filterfalse
from pathlib import Path

import pytest
from each_run import OTHER_PARTS

from tracker_raft.support.system.native import files
from tracker_raft.support.system.native.windows import files as windows_files
from tracker_raft.support.system.native.windows.callers import Callers
from tracker_raft.support.system.native.windows.renames import patiently

TESTS = Path(__file__).parents[1]

LEFT_OUT = {
    "modes, owners and executables": """
integration/peer/fetching/test_folder_rule.py
    test_an_update_repairs_a_mode_and_damage_without_a_new_version
integration/peer/fetching/test_live_versions.py
    test_a_changed_mode_stays_too
integration/peer/files/test_right_bytes.py
    test_a_damaged_destination_is_not_already_there[mode changed]
integration/tracker_raft/cluster/test_cluster_processes.py
    test_what_is_made_is_the_owners_alone_whatever_the_umask
integration/tracker_raft/identity/test_certificates.py
    test_a_key_that_everybody_may_read_is_refused
integration/tracker_raft/support/test_acceptor.py
    test_users_are_told_apart_after_a_late_answer
    test_users_of_this_machine_are_told_apart
interop/test_golden_manifests.py
    test_a_small_executable
unit/peer/files/test_delivery.py
    test_a_read_only_directory_that_only_loses_a_file_keeps_its_mode
    test_a_refused_acl_does_not_give_its_mask_to_the_group
    test_a_single_file_is_synced_first_and_keeps_its_mode[copy-292]
    test_a_single_file_is_synced_first_and_keeps_its_mode[copy-384]
    test_a_single_file_is_synced_first_and_keeps_its_mode[download-384]
    test_a_single_file_is_synced_first_and_keeps_its_mode[link_blob-384]
    test_a_single_file_is_synced_first_and_keeps_its_mode[way2-384]
    test_a_single_file_is_synced_first_and_keeps_its_mode[write_whole-384]
    test_acls_stay_and_the_parent_adds_none
    test_an_entry_that_changes_its_type_stays_private
    test_links_never_change_the_store_and_open_no_private_file
    test_modes_stay_at_every_depth
    test_the_version_decides_what_runs_and_nothing_stays_setuid
    test_without_unnamed_files_a_replacement_is_private_and_a_failure_leaves_nothing
unit/peer/files/test_destination.py
    test_an_update_takes_what_is_the_same_from_the_old_content
unit/peer/files/test_hash_cache.py
    test_nobody_else_can_look_into_it
    test_what_others_may_have_written_is_not_believed[file mode]
    test_what_others_may_have_written_is_not_believed[folder mode]
    test_what_others_may_have_written_is_not_believed[folder owner]
unit/peer/files/test_leftovers.py
    test_a_read_only_partial_is_resumed
    test_an_update_removes_a_read_only_tree
unit/peer/files/test_listing.py
    test_a_change_of_a_selected_file_is_found[*changed a2]
unit/peer/files/test_local_users.py
    test_a_partial_of_another_user_is_not_taken_over
    test_nobody_else_reaches_into_a_partial_and_all_may_read_what_is_complete
    test_what_others_may_have_planted_in_a_partial_is_not_gone_on_with
unit/peer/files/test_other_partials.py
    test_the_partial_of_a_running_fetch_stays
unit/peer/files/test_scan.py
    test_a_directory_becomes_a_manifest
    test_a_name_alone_makes_no_partial
unit/tracker_raft/client/test_known_signers.py
    test_what_one_command_remembers_the_next_one_knows
unit/tracker_raft/cluster/test_cluster_state.py
    test_a_directory_that_others_may_write_is_not_believed
    test_the_directory_and_the_file_of_another_user_are_not_believed
unit/tracker_raft/identity/test_own_clusters.py
    test_links_of_other_users_are_not_followed
unit/tracker_raft/support/system/test_own_files.py
""",
    "symlinks, pipes and devices": """
integration/peer/fetching/test_folder_rule.py
    test_own_files_do_not_move_through_a_new_symlink
integration/peer/fetching/test_folders.py
    test_a_link_to_a_folder_takes_a_file_and_needs_no_peer_once_it_has_it
integration/peer/fetching/test_linked_folders.py
integration/peer/fetching/test_live_versions.py
    *symlink-*]
integration/peer/fetching/test_refused_entries.py
    test_a_volume_without_symlinks_gets_the_files
integration/peer/files/test_right_bytes.py
    *a pipe]
integration/peer/following/test_unedited_pieces.py
    *[pipe-*]
    test_any_file_may_be_edited_absent_or_old_at_the_start
integration/peer/transfer/announce/test_sharing.py
    test_what_has_no_name_or_no_content_is_refused
integration/tracker_raft/raft/test_directory_in_use.py
    test_this_process_is_named_under_any_path_and_only_while_it_holds_the_lock
integration/tracker_raft/testing/test_chaos_directories.py
    test_only_what_nobody_uses_or_keeps_is_removed
interop/test_golden_manifests.py
    test_a_tree
unit/peer/files/test_delivery.py
    test_an_update_works_below_a_link_and_where_nothing_can_be_synced
    test_no_rights_come_through_a_symbolic_link
unit/peer/files/test_destination.py
    test_only_a_file_or_a_directory_is_replaced
    test_what_comes_to_the_place_meanwhile_is_not_replaced[link]
    test_what_comes_to_the_place_meanwhile_is_not_replaced[pipe]
unit/peer/files/test_listing.py
    test_a_change_of_a_selected_file_is_found[*changed l*]
    test_an_error_about_an_environment_names_the_cure
unit/peer/files/test_local_users.py
    test_a_pipe_under_the_name_of_a_partial_holds_nobody_up
    test_nothing_but_the_very_file_that_was_shared_is_read[pipe]
unit/peer/files/test_merging.py
    test_empty_directories_links_and_pipes_stay
unit/peer/files/test_path_records.py
    test_a_shared_path_is_known_by_each_spelling_while_it_may_return
unit/peer/files/test_protected.py
    test_a_followed_symlink_is_protected_as_its_target_is
unit/peer/files/test_scan.py
    test_a_link_given_by_name_is_followed
    test_a_link_that_leads_out_is_refused_by_name
    test_links_are_followed_when_asked
    test_loops_and_broken_links_are_refused_when_followed
    test_what_is_neither_file_nor_directory_is_refused_by_name
unit/peer/files/test_store.py
    test_a_destination_that_cannot_be_is_refused_before_anything_is_fetched
    test_a_tree_appears_when_it_is_complete
unit/tracker_raft/admin/backup/test_part_file.py
    test_what_is_in_the_way_stays[dangling link]
    test_what_is_in_the_way_stays[link]
    test_what_is_in_the_way_stays[pipe]
unit/tracker_raft/cluster/test_cluster_state.py
    test_a_link_in_a_data_directory_is_not_followed[cluster.json]
    test_a_link_in_a_data_directory_is_not_followed[n1.log]
unit/tracker_raft/identity/test_known_founding.py
    test_a_read_only_identity_keeps_its_founding_in_the_state_directory
unit/tracker_raft/identity/test_own_clusters.py
    test_links_to_removed_clusters_do_not_pile_up
unit/tracker_raft/identity/test_staged_credentials.py
""",
    "/proc, mounts and limits of a process": """
integration/peer/files/test_disks.py
integration/peer/files/test_full_disks.py
integration/peer/files/test_real_volumes.py
integration/peer/following/test_unedited_pieces.py
    test_a_start_hashes_only_what_the_fetch_has_not_recorded
integration/peer/transfer/announce/test_sharing.py
    test_being_refused_makes_a_seeder_look
integration/peer/transfer/test_scale.py
    test_a_process_that_fetches_stays_small
integration/peer/transfer/upload/test_few_descriptors.py
integration/tracker_raft/cluster/test_cluster_processes.py
    test_chosen_ports_are_free_and_below_those_the_kernel_lends
integration/tracker_raft/support/test_acceptor.py
    test_a_process_without_descriptors_goes_on_and_serves_when_some_are_free
    test_without_sock_diag_the_tables_name_the_user_or_it_counts_as_a_stranger
integration/tracker_raft/support/test_in_own_process.py
integration/tracker_raft/testing/test_chaos_namespaces.py
unit/peer/files/test_destination.py
    test_a_volume_is_filled
    test_what_is_mounted_is_found_before_anything_is_fetched
unit/tracker_raft/raft/log/test_directory.py
    test_closing_leaves_no_file_open
    test_the_next_segment_is_opened_when_all_descriptors_are_taken
unit/tracker_raft/raft/log/test_journal_damage.py
    test_a_refused_journal_leaves_no_file_open
unit/tracker_raft/support/system/test_descriptors.py
unit/tracker_raft/support/system/test_durable.py
    test_the_handle_is_closed_although_the_disk_fails
""",
    "they make or patch a call that only the POSIX side uses": """
integration/peer/cli/test_piping.py
    test_a_terminal_gets_no_control_character
integration/peer/fetching/test_refused_entries.py
    test_a_name_that_is_too_long_is_left_out
integration/peer/files/test_hostile_manifests.py
    test_names_this_file_system_cannot_hold_are_refused_before_anything_is_written
integration/peer/transfer/download/test_neighbours.py
    test_one_that_does_not_listen_yet_is_waited_for
    test_one_that_hangs_is_not_waited_for
integration/peer/transfer/protocol/test_peer_identity.py
    test_nothing_sent_after_the_handshake_is_lost
integration/peer/transfer/upload/test_seeder.py
    test_a_file_that_shrinks_behind_its_header_closes_the_connection
    test_bytes_are_counted_before_they_arrive
integration/tracker_raft/raft/test_replica.py
    test_a_disk_that_fails_stops_the_node
integration/tracker_raft/support/test_acceptor.py
    test_a_system_that_has_nothing_left_is_left_alone_and_asked_again
    test_no_handshake_begins_with_a_client_that_has_given_up
integration/tracker_raft/support/test_dialling.py
    test_a_socket_that_cannot_be_made_leaves_the_earlier_attempt_alone
integration/tracker_raft/support/test_sockets.py
    test_both_ends_are_prompt_before_they_are_connected
unit/peer/files/test_delivery.py
    test_a_failed_sync_replaces_nothing[*-True]
unit/peer/files/test_destination.py
    test_a_swap_that_fails_says_why
    test_what_cannot_be_renamed_is_refused_before_anything_is_fetched
    test_what_is_deeper_than_a_path_is_removed
unit/peer/files/test_hash_cache.py
    test_a_known_file_that_cannot_be_read_any_more_is_an_error
unit/peer/files/test_leftovers.py
    test_a_change_after_a_file_was_verified_is_found
    test_a_hole_that_was_written_to_is_found
    test_later_writes_hide_no_change
unit/peer/files/test_on_a_mac.py
unit/peer/files/test_other_partials.py
    test_only_a_full_quota_makes_room_for_the_next_attempt
unit/peer/files/test_store.py
    test_a_disk_that_fills_up_is_a_clear_error
    test_a_file_system_without_fallocate_will_do
    test_a_read_only_directory_is_refused
unit/peer/files/test_volume.py
unit/peer/transfer/protocol/test_low_water_mark.py
    test_only_linux_gets_a_low_water_mark[linux-marks0]
unit/tracker_raft/node/test_node.py
    test_a_file_system_may_lock_files_only
unit/tracker_raft/raft/log/test_directory.py
    test_a_sync_is_one
    test_half_a_write_is_finished
    test_nothing_is_left_of_an_allocation_that_failed
unit/tracker_raft/support/system/test_dirs_of_a_mac.py
unit/tracker_raft/support/system/test_refused_calls.py
""",
    "forks and signals": """
integration/peer/files/test_small_updates.py
    test_the_links_of_a_killed_update_make_no_later_one_copy
integration/peer/test_callers.py
    test_a_fork_neither_hangs_nor_takes_away_what_its_parent_reads
integration/peer/test_closing.py
    test_a_close_from_within_a_fetch_stops_serving_and_ends_it
integration/peer/test_dropped_and_inherited_peers.py
integration/peer/test_fork_after_a_thread.py
integration/peer/test_forked_children.py
integration/tracker_raft/client/test_shared_connection.py
    test_a_signal_handler_that_stops_the_reader_holds_up_no_call
integration/tracker_raft/cluster/test_cluster_processes.py
    test_a_new_start_reaps_the_process_before
    test_a_process_that_ended_is_gone_even_before_it_is_reaped
    test_a_process_that_ignores_sigterm_is_killed_after_the_grace
integration/tracker_raft/raft/test_directory_in_use.py
    test_a_forked_child_does_not_take_the_lock_of_its_parent_for_its_own
integration/tracker_raft/testing/test_chaos_directories.py
    test_trackers_of_a_killed_run_are_ended
unit/tracker_raft/support/system/test_stopping.py
""",
    "inotify": """
integration/peer/fetching/test_watched_copies.py
integration/peer/following/test_seeds_of_watched_copies.py
unit/peer/files/test_leftovers.py
    test_untouched_files_are_hashed_again_only_on_request[False-0-0-0]
    test_untouched_files_are_hashed_again_only_on_request[False-0-8-0]
unit/peer/transfer/test_file_events.py
    test_a_busy_directory_holds_up_no_other
    test_a_restored_tree_is_watched_in_its_new_place
    test_an_idle_pass_checks_few_files_and_each_has_its_turn
    test_what_cannot_be_watched_is_checked_in_each_pass_until_it_can
""",
    "holes in files": """
integration/peer/cli/test_piping.py
    test_only_the_bytes_are_written_and_little_space_is_used
integration/peer/transfer/test_scale.py
    test_a_partial_of_a_hundred_gibibytes_is_taken_up_at_once
unit/peer/files/test_holes.py
unit/peer/files/test_leftovers.py
    test_a_failed_fetch_keeps_only_the_space_of_its_pieces
unit/peer/files/test_scan.py
    test_a_manifest_that_will_be_too_large_is_refused_before_anything_is_read
""",
    "two names are exchanged in one step": """
unit/peer/files/test_other_partials.py
    test_the_tree_of_a_killed_switch_gives_way_except_for_the_users_files
unit/peer/files/test_unchanged_files.py
""",
    "an agent, systemd or another part that needs Linux": """
integration/peer/fetching/test_folder_rule.py
    test_recorded_links_are_replaced_without_hashing
integration/peer/fetching/test_time_limits.py
    test_path_waits_for_its_own_timeout
    test_the_time_limit_of_a_push_covers_silent_trackers
integration/peer/reading/test_reader.py
    test_a_closed_file_is_not_fetched_further
    test_a_directory_that_is_larger_than_the_store_is_read_all_the_same
    test_damage_is_repaired_or_named
    test_keep_stores_the_whole_content_and_fetches_each_byte_once
    test_reading_file_by_file_does_not_fill_the_disk
    test_the_end_of_a_download_on_demand_leaves_the_stored_copy_announced
    test_the_files_of_a_content_share_one_download
integration/peer/test_old_records.py
    test_each_call_refuses_a_record_whose_number_has_other_files
integration/tracker_raft/cli/test_readiness.py
    test_a_missing_socket_ends_no_service
    test_a_service_reports_only_once_it_is_ready
    test_a_service_starts_without_other_machines
integration/tracker_raft/support/test_runtime_dirs.py
integration/tracker_raft/testing/service
unit/peer/cli/test_checks.py
    test_a_path_in_the_place_of_a_name_is_called_one[words5]
unit/peer/files/test_delivery.py
    test_a_change_during_the_sync_replaces_nothing[copy]
unit/tracker_raft/cli/test_program.py
    test_an_empty_value_is_refused_before_anything_is_done[store gc --store ]
    test_an_empty_value_is_refused_before_anything_is_done[store verify ]
    test_every_option_refuses_an_empty_value_unless_it_selects_nothing
    test_publish_of_a_path_suggests_push
unit/tracker_raft/cli/test_selection.py
    test_the_units_tracker_is_named_with_its_user
unit/tracker_raft/cli/test_short_help.py
    test_help_for_an_unknown_command_is_a_usage_error[words1-No such command]
    test_the_command_help_shows_the_same_screens[path2]
    test_the_command_help_shows_the_same_screens[path3]
    test_the_command_help_shows_the_same_screens[path4]
unit/tracker_raft/testing/service
""",
    "they expect a path or an error of the system as POSIX writes it": """
integration/peer/cli/test_peer_cli.py
    test_a_slash_at_the_end_is_a_directory
integration/peer/fetching/test_folder_rule.py
    test_the_copy_of_another_name_is_refused_unless_its_path_is_named
integration/peer/support/test_collector.py
    test_the_program_waits_for_it_at_its_end
integration/peer/transfer/test_peer_swarming.py
    test_a_shared_file_that_changes_is_withdrawn[goes]
integration/peer/transfer/upload/test_seeder.py
    test_a_port_in_use_is_a_clear_error
integration/tracker_raft/cli/test_tab_requests.py
    test_the_nodes_of_a_directory_need_no_tracker
integration/tracker_raft/cluster/test_cluster_processes.py
    test_a_command_that_is_not_there_is_a_clear_error
    test_a_port_in_use_is_named
integration/tracker_raft/support/test_dialling.py
    test_a_socket_that_cannot_be_made_gives_the_error_of_the_system
unit/peer/files/test_merging.py
    test_an_unselected_file_in_the_way_is_refused_before_any_change
unit/peer/files/test_scan.py
    test_partials_of_ours_are_not_shared
unit/peer/files/test_store.py
    test_a_file_that_cannot_be_created_on_a_full_disk_points_to_the_inodes
unit/tracker_raft/cli/test_common.py
    test_json_is_one_line_in_the_given_order
unit/tracker_raft/cli/test_status.py
    test_stopped_trackers_can_be_started_as_status_says
""",
    "programs that Windows lacks, such as sleep, and git for the source of an older release": """
integration/tracker_raft/cluster/test_cluster_processes.py
    test_a_process_that_is_no_node_is_nobodys_whatever_a_mark_says
interop/test_signed_names_across_releases.py
    test_names_of_the_release_before_are_read_and_signed_from_then_on
""",
    "names and lengths that Windows cannot hold": """
integration/peer/fetching/test_names_of_windows.py
integration/peer/fetching/test_refused_entries.py
    test_a_file_that_is_renamed_to_a_refused_name_holds_up_no_other
    test_a_refused_name_is_named_and_arrives_once_it_is_renamed
    test_any_other_version_fails_with_the_true_cause
    test_of_two_names_that_are_one_the_older_keeps_its_bytes[CAF*]
integration/peer/files/test_selecting_files.py
    test_a_dry_run_needs_no_tracker_and_reads_no_file
    test_only_selected_files_are_shared
integration/peer/transfer/test_peer_swarming.py
    test_one_file_of_a_tree_is_read_alone
integration/peer/transfer/test_transfer.py
    test_a_tree_arrives_as_it_is
unit/peer/files/test_destination.py
    test_a_name_that_is_too_long_there_is_refused_by_name
    test_a_path_that_is_too_long_there_is_refused_before_anything_is_made
    test_a_tree_of_any_depth_is_gone_on_with_and_removed
    test_two_names_are_refused_where_they_are_one[README-readme-case]
unit/peer/files/test_scan.py
    test_a_name_that_is_not_text_is_refused_by_name
unit/peer/sharing/test_left_out.py
    test_what_desktops_write_by_themselves_is_left_out
""",
    "under Wine, an open file or directory keeps its name when it is removed": """
integration/peer/files/test_right_bytes.py
    test_a_partial_tree_that_changes_is_repaired[all removed]
    test_a_partial_tree_that_changes_is_repaired[directory removed]
integration/peer/transfer/upload/test_seeder.py
    test_a_file_that_changed_is_not_served[remove]
unit/peer/files/test_path_records.py
    test_only_old_unused_records_of_missing_destinations_go
    test_only_the_newest_records_of_missing_destinations_stay
unit/tracker_raft/node/test_node.py
    test_a_directory_that_is_gone_is_noticed[removed]
""",
    "Wine binds a datagram socket to an address that the machine lacks": """
integration/tracker_raft/cluster/test_listening_to_others.py
    test_a_wrong_host_starts_nothing[*no such address]
    test_in_wsl_the_errors_name_the_mirrored_mode
""",
    "a known fault: a cancelled read from a silent origin lasts until its time-out": """
integration/peer/transfer/test_cancelled_transfers.py
    test_a_token_ends_the_wait_for_a_silent_origin
""",
    "without modes, the name of a partial comes from a secret": """
integration/peer/fetching/test_moving_on.py
    test_a_crowded_folder_is_not_read_and_loses_its_old_partials
integration/peer/fetching/test_rates.py
    test_the_rate_counts_only_bytes_that_travel[resumed]
integration/peer/files/test_one_destination.py
    test_one_that_holds_it_is_waited_for
integration/peer/transfer/test_peer_swarming.py
    test_what_is_there_already_is_left_alone
""",
    "without modes a partial renames no file, and without holes it hashes a cut one again": """
unit/peer/files/test_carrying.py
    test_an_unfinished_file_is_not_read_however_often_it_moves
    test_any_edits_end_with_the_right_files_and_read_nothing
    test_equal_pieces_are_neither_fetched_nor_read_again[file becomes directory]
    test_equal_pieces_are_neither_fetched_nor_read_again[renamed directory]
    test_equal_pieces_are_neither_fetched_nor_read_again[rotated]
    test_equal_pieces_are_neither_fetched_nor_read_again[swapped]
""",
    "a dial on loopback ends at once, so that no two cross and replace a link": """
integration/tracker_raft/raft/test_links.py
    test_each_pair_has_one_link_and_messages_arrive_in_order
""",
    "a file is replaced while it is open, which NTFS can do and Wine 8 cannot": """
integration/peer/files/test_right_bytes.py
    test_a_partial_file_that_changes_is_repaired[replaced]
    test_a_partial_tree_that_changes_is_repaired[large replaced]
    test_new_times_and_inodes_cost_no_transfer
integration/tracker_raft/identity/test_certificates.py
    test_a_file_that_many_write_is_always_whole
""",
}
"""By reason, files and folders below ``tests``. Indented lines name tests of the file above them,
or their cases, and ``*`` stands for any text. Without such lines, all of it is left out."""


def _entries():
    """Return the names of the tests for each path of :data:`LEFT_OUT`, with "" for all."""
    found = {}
    for text in LEFT_OUT.values():
        blocks = re.findall(r"^\S.*(?:\n    .+)*", text, re.MULTILINE)
        for file, *tests in (block.split("\n    ") for block in blocks):
            found.setdefault(TESTS / file, []).extend(tests or [""])
    return found


_LEFT_OUT = _entries()


@pytest.fixture(autouse=True)
def _loops_of_trackers(request, monkeypatch):
    """These tests run parts of a tracker, whose own loop selects. All others keep the default loop
    of Windows, as a user's program does."""
    if request.path.parent.name in ("raft", "server", "support"):
        monkeypatch.setattr(asyncio.events, "new_event_loop", asyncio.SelectorEventLoop)


@pytest.fixture(autouse=True)
def _syncs_through_os(monkeypatch):
    """Tests watch syncs, or fail them, by a patch of ``os.fsync``."""
    monkeypatch.setattr(os, "fsync", files.sync)
    for module in files, windows_files:
        monkeypatch.setattr(module, "sync", lambda fd: os.fsync(fd))


def pytest_configure():
    if hasattr(ctypes.windll.ntdll, "wine_get_version"):
        del _winapi.CopyFile2  # it crashes Wine 8, and shutil works without it
        # Wine can take seconds for its table of sockets. So servers in this process take each
        # caller for their own user. tests/windows/test_local_callers.py asks the real question.
        Callers.ask = lambda self, _: self.own()
        # Wine grants no oplocks, which make a test's save wait for a read of the product.
        replace = Path.replace
        Path.replace = lambda self, target: patiently(lambda: replace(self, target), target)


def pytest_ignore_collect(collection_path):
    is_core = collection_path.name not in {*OTHER_PARTS, "bench"}
    return None if is_core and "" not in _LEFT_OUT.get(collection_path, ()) else True


def pytest_collection_modifyitems(config, items):
    def is_left_out(item):
        patterns = (re.escape(one).replace(r"\*", ".*") for one in _LEFT_OUT.get(item.path, ()))
        names = item.originalname, item.name
        return any(re.fullmatch(one, name) for one in patterns if one for name in names)

    config.hook.pytest_deselected(items=[*filter(is_left_out, items)])
    items[:] = filterfalse(is_left_out, items)
