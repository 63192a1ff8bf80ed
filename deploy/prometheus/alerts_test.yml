# promtool test rules alerts_test.yml: each alert fires for what it is for, and a healthy cluster has none.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster has no alert
    interval: 1m
    input_series:
      - {series: 'up{job="p2p-tracker", instance="n1"}', values: '1+0x240'}
      - {series: 'up{job="p2p-tracker", instance="n2"}', values: '1+0x240'}
      - {series: 'up{job="p2p-tracker", instance="n3"}', values: '1+0x240'}
      - {series: 'p2p_tracker_has_leader{job="p2p-tracker", instance="n1"}', values: '1+0x240'}
      - {series: 'process_start_time_seconds{job="p2p-tracker", instance="n1"}', values: '1+0x100 2+0x140'}
      - {series: 'process_open_fds{job="p2p-tracker", instance="n1"}', values: '500+0x240'}
      - {series: 'process_max_fds{job="p2p-tracker", instance="n1"}', values: '20000+0x240'}
      - {series: 'p2p_tracker_member_round_trip_seconds{job="p2p-tracker", instance="n1", member="n2"}', values: '0.01+0x239 0.9'}
      # Rolling restarts hand leadership over. That is no trouble.
      - {series: 'p2p_tracker_leader_changes_total{job="p2p-tracker", instance="n1", reason="handed_over"}', values: '0+1x240'}
      - {series: 'p2p_tracker_leader_changes_total{job="p2p-tracker", instance="n1", reason="gone"}', values: '0+0x100 1+0x140'}
      - {series: 'p2p_tracker_members_refused{job="p2p-tracker", instance="n1"}', values: '0+0x240'}
      - {series: 'p2p_tracker_member_log_lag_entries{job="p2p-tracker", instance="n1", member="n2"}', values: '40+0x240'}
      - {series: 'p2p_tracker_operations_total{job="p2p-tracker", instance="n1", outcome="unanswered"}', values: '3+0x240'}
      - {series: 'p2p_tracker_disk_full{job="p2p-tracker", instance="n1"}', values: '0+0x240'}
      - {series: 'p2p_tracker_free_bytes{job="p2p-tracker", instance="n1"}', values: '4e11-1e7x240'}
      - {series: 'p2p_tracker_log_bytes{job="p2p-tracker", instance="n1"}', values: '5e8+0x240'}
      - {series: 'p2p_tracker_backup_timestamp_seconds{job="p2p-tracker", instance="n1"}', values: '1+0x240'}
      - {series: 'p2p_tracker_names_unseeded{job="p2p-tracker", instance="n1"}', values: '0+0x240'}
      - {series: 'p2p_tracker_certificate_expiry_timestamp_seconds{job="p2p-tracker", instance="n1"}', values: '2592000+0x240'}
      - {series: 'p2p_tracker_authority_expiry_timestamp_seconds{job="p2p-tracker", instance="n1"}', values: '3e8+0x240'}
      - {series: 'p2p_tracker_sync_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="0.1"}', values: '0+100x240'}
      - {series: 'p2p_tracker_sync_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="+Inf"}', values: '0+100x240'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 4h, exp_samples: [{labels: '{}', value: 0}]}

  - name: one tracker of three is down
    interval: 1m
    input_series:
      - {series: 'up{job="p2p-tracker", instance="n1"}', values: '0+0x60'}
      - {series: 'up{job="p2p-tracker", instance="n2"}', values: '1+0x60'}
      - {series: 'up{job="p2p-tracker", instance="n3"}', values: '1+0x60'}
    alert_rule_test:
      - alertname: P2PNoSpareTracker
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "If one more tracker fails, nothing can be published"}
      - alertname: P2PTrackerDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "Tracker n1 does not answer"}

  - name: service discovery drops one tracker of three, and later all
    interval: 1m
    input_series:
      - {series: 'up{job="p2p-tracker", instance="n1"}', values: '1+0x29 stale'}
      - {series: 'up{job="p2p-tracker", instance="n2"}', values: '1+0x29 stale'}
      - {series: 'up{job="p2p-tracker", instance="n3"}', values: '1+0x9 stale'}
      - {series: 'p2p_tracker_member_linked{job="p2p-tracker", instance="n1", member="n2"}', values: '1+0x29 stale'}
      - {series: 'p2p_tracker_member_linked{job="p2p-tracker", instance="n1", member="n3"}', values: '1+0x9 0+0x19 stale'}
    alert_rule_test:
      - {alertname: P2PTrackerNotScraped, eval_time: 9m, exp_alerts: []}
      - alertname: P2PTrackerNotScraped
        eval_time: 16m
        exp_alerts: &missing
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "A tracker is missing from the targets of Prometheus"}
      - alertname: P2PNoSpareTracker
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "If one more tracker fails, nothing can be published"}
      - {alertname: P2PTrackerNotScraped, eval_time: 50m, exp_alerts: *missing}

  - name: one tracker of five is down
    interval: 1m
    input_series:
      - {series: 'up{job="p2p-tracker", instance="n1"}', values: '0+0x60'}
      - {series: 'up{job="p2p-tracker", instance="n2"}', values: '1+0x60'}
      - {series: 'up{job="p2p-tracker", instance="n3"}', values: '1+0x60'}
      - {series: 'up{job="p2p-tracker", instance="n4"}', values: '1+0x60'}
      - {series: 'up{job="p2p-tracker", instance="n5"}', values: '1+0x60'}
    alert_rule_test:
      - {alertname: P2PNoSpareTracker, eval_time: 30m, exp_alerts: []}

  - name: there is no leader
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_has_leader{job="p2p-tracker", instance="n1"}', values: '1+0x4 0+0x20'}
      - {series: 'p2p_tracker_has_leader{job="p2p-tracker", instance="n2"}', values: '1+0x4 0+0x20'}
    alert_rule_test:
      - {alertname: P2PNoLeader, eval_time: 4m, exp_alerts: []}
      - alertname: P2PNoLeader
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: critical}
            exp_annotations: {summary: "No tracker leads: nothing can be published"}

  - name: all trackers are down
    interval: 1m
    input_series:
      - {series: 'up{job="p2p-tracker", instance="n1"}', values: '1+0x4 0+0x20'}
      - {series: 'up{job="p2p-tracker", instance="n2"}', values: '0+0x24'}
      - {series: 'p2p_tracker_has_leader{job="p2p-tracker", instance="n1"}', values: '1+0x4 stale'}
    alert_rule_test:
      - alertname: P2PNoLeader
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: critical}
            exp_annotations: {summary: "No tracker leads: nothing can be published"}

  - name: a tracker ends again and again, and nearly has too many files open
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="p2p-tracker", instance="n1"}', values: '1+0x10 2+0x10 3+0x10 4+0x10'}
      - {series: 'process_open_fds{job="p2p-tracker", instance="n1"}', values: '950+0x60'}
      - {series: 'process_max_fds{job="p2p-tracker", instance="n1"}', values: '1000+0x60'}
    alert_rule_test:
      - alertname: P2PTrackerRestarts
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "Tracker n1 started 3 times within an hour"}
      - alertname: P2PFewDescriptors
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "n1 has 95% of its files open"}

  - name: the leader changes often
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_leader_changes_total{job="p2p-tracker", instance="n1", reason="silent"}', values: '0+1x60'}
    alert_rule_test:
      - alertname: P2PLeaderChangesOften
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "The leader changed 15 times in 15 minutes"}

  - name: trackers refuse each other, and one falls behind
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_member_round_trip_seconds{job="p2p-tracker", instance="n1", member="n2"}', values: '0.25+0x60'}
      - {series: 'p2p_tracker_members_refused{job="p2p-tracker", instance="n1"}', values: '1+0x60'}
      - {series: 'p2p_tracker_member_log_lag_entries{job="p2p-tracker", instance="n1", member="n2"}', values: '20000+0x60'}
    alert_rule_test:
      - alertname: P2PTrackerNotAdmitted
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "n1 and another tracker refuse each other"}
      - alertname: P2PLinkSlow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, member: n2, severity: warning}
            exp_annotations: {summary: "n1 waits 250ms for n2"}
      - alertname: P2PTrackerFallsBehind
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, member: n2, severity: warning}
            exp_annotations: {summary: "Tracker n2 is 20000 log entries behind"}

  - name: clients fail
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_operations_total{job="p2p-tracker", instance="n1", outcome="unanswered"}', values: '0+2x60'}
      - {series: 'p2p_tracker_limit_refusals_total{job="p2p-tracker", instance="n1", limit="connections"}', values: '0+20x60'}
      - {series: 'p2p_tracker_failures_total{job="p2p-tracker", instance="n1"}', values: '0+0x9 1+0x50'}
    alert_rule_test:
      - alertname: P2PWritesFail
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "30 writes got no answer from the log in 15 minutes"}
      - alertname: P2PClientsRefused
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, limit: connections, severity: warning}
            exp_annotations: {summary: "n1 refuses clients: the limit 'connections' is reached"}
      - alertname: P2PInternalFailure
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "n1 had an internal error; its log has the cause"}

  - name: it is slow
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_commit_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="0.25"}', values: '0+0x60'}
      - {series: 'p2p_tracker_commit_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="1"}', values: '0+100x60'}
      - {series: 'p2p_tracker_commit_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="+Inf"}', values: '0+100x60'}
      - {series: 'p2p_tracker_sync_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="0.5"}', values: '0+0x60'}
      - {series: 'p2p_tracker_sync_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="1"}', values: '0+100x60'}
      - {series: 'p2p_tracker_sync_duration_seconds_bucket{job="p2p-tracker", instance="n1", le="+Inf"}', values: '0+100x60'}
      - {series: 'p2p_tracker_loop_delay_seconds_bucket{job="p2p-tracker", instance="n1", le="0.25"}', values: '0+0x60'}
      - {series: 'p2p_tracker_loop_delay_seconds_bucket{job="p2p-tracker", instance="n1", le="1"}', values: '0+100x60'}
      - {series: 'p2p_tracker_loop_delay_seconds_bucket{job="p2p-tracker", instance="n1", le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - alertname: P2PCommitsSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "One write in a hundred takes over 250 ms"}
      - alertname: P2PDiskSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "The disk of n1 takes over 500 ms to sync"}
      - alertname: P2PMachineOverloaded
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "Tracker n1 runs over 250 ms late"}

  - name: a disk hangs
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_disk_hang_seconds{job="p2p-tracker", instance="n1"}', values: '0 2 0'}
      - {series: 'p2p_tracker_disk_hang_seconds{job="p2p-tracker", instance="n2"}', values: '0 30 90'}
    alert_rule_test:
      - alertname: P2PDiskHangs
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n2, severity: critical}
            exp_annotations: {summary: "The disk of n2 hangs: it confirms no writes"}

  - name: a disk fills, and another one is full
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_free_bytes{job="p2p-tracker", instance="n1"}', values: '3e10-5e7x400'}
      - {series: 'p2p_tracker_disk_full{job="p2p-tracker", instance="n2"}', values: '1+0x400'}
      - {series: 'p2p_tracker_log_bytes{job="p2p-tracker", instance="n1"}', values: '1.6e10+0x400'}
    alert_rule_test:
      - alertname: P2PDiskFills
        eval_time: 200m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "The disk of n1 has 18.63GiB left"}
      - alertname: P2PDiskFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n2, severity: critical}
            exp_annotations: {summary: "The disk of n2 is full: it takes no writes"}
      - alertname: P2PLogGrows
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, instance: n1, severity: warning}
            exp_annotations: {summary: "The log of n1 has 14.9GiB"}

  - name: a rollout halts and is retried, then a switch fails without a halt
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_rollouts{job="p2p-tracker", instance="n1", state="running"}', values: '1+0x9 0+0x9 1+0x9 0+0x9'}
      - {series: 'p2p_tracker_rollouts{job="p2p-tracker", instance="n1", state="halted"}', values: '0+0x9 1+0x9 0+0x19'}
      - {series: 'p2p_tracker_rollouts{job="p2p-tracker", instance="n2", state="halted"}', values: '0+0x9 1+0x9 0+0x19'}
      - {series: 'p2p_tracker_switches{job="p2p-tracker", instance="n1", state="switching"}', values: '1+0x9 0+0x9 1+0x9 0+0x9'}
      - {series: 'p2p_tracker_switches{job="p2p-tracker", instance="n1", state="failed"}', values: '0+0x9 1+0x9 0+0x9 3+0x9'}
    alert_rule_test:
      - {alertname: P2PRolloutHalted, eval_time: 9m, exp_alerts: []}
      - {alertname: P2PSwitchFailed, eval_time: 9m, exp_alerts: []}
      - alertname: P2PRolloutHalted
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "Rollouts that a failed switch has halted: 1"}
      - {alertname: P2PSwitchFailed, eval_time: 12m, exp_alerts: []}
      - {alertname: P2PRolloutHalted, eval_time: 21m, exp_alerts: []}
      - {alertname: P2PRolloutHalted, eval_time: 32m, exp_alerts: []}
      - alertname: P2PSwitchFailed
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "Failed switch commands: 3"}

  - name: a host goes down and then blocks a rollout, while another one is retired
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_agents_down{job="p2p-tracker", instance="n1"}', values: '0+0x4 1+0x24 0+0x9'}
      - {series: 'p2p_tracker_switches{job="p2p-tracker", instance="n1", state="retrying"}', values: '0+0x4 1+0x24 0+0x9'}
      - {series: 'p2p_tracker_rollouts{job="p2p-tracker", instance="n1", state="blocked"}', values: '0+0x19 1+0x9 0+0x9'}
      - {series: 'p2p_tracker_agents{job="p2p-tracker", instance="n1", state="left"}', values: '1+0x39'}
    alert_rule_test:
      - {alertname: P2PHostDown, eval_time: 10m, exp_alerts: []}
      - {alertname: P2PSwitchFailed, eval_time: 18m, exp_alerts: []}
      - {alertname: P2PRolloutBlocked, eval_time: 18m, exp_alerts: []}
      - alertname: P2PHostDown
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "Hosts that are out of service after a failed switch: 1"}
      - alertname: P2PRolloutBlocked
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "Rollouts that wait for a host that is down: 1"}
      - {alertname: P2PHostDown, eval_time: 32m, exp_alerts: []}
      - {alertname: P2PAgentGone, eval_time: 32m, exp_alerts: []}

  - name: a release hangs, and a host is lost
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_versions_missing_copies{job="p2p-tracker", instance="n1"}', values: '1+0x20 0+0x20 2+0x160'}
      - {series: 'p2p_tracker_placement_incomplete_seconds{job="p2p-tracker", instance="n1"}', values: '0+60x200'}
      - {series: 'p2p_tracker_agents{job="p2p-tracker", instance="n1", state="live"}', values: '12+0x30 11+0x170'}
      - {series: 'p2p_tracker_agents{job="p2p-tracker", instance="n1", state="gone"}', values: '0+0x30 1+0x170'}
    alert_rule_test:
      - {alertname: P2PCopiesMissing, eval_time: 20m, exp_alerts: []}
      - {alertname: P2PCopiesMissing, eval_time: 60m, exp_alerts: []}
      - alertname: P2PCopiesMissing
        eval_time: 80m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "Pushed versions with too few copies: 2"}
      - {alertname: P2PRolloutHangs, eval_time: 2h, exp_alerts: []}
      - alertname: P2PRolloutHangs
        eval_time: 150m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "A placement has been incomplete for 2h 30m 0s"}
      - {alertname: P2PAgentGone, eval_time: 35m, exp_alerts: []}
      - alertname: P2PAgentGone
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: p2p-tracker, severity: warning}
            exp_annotations: {summary: "Hosts whose agent is gone: 1"}
