# Alerts for a tracker cluster, scraped as job "p2p-tracker" (docs/metrics.md). Each has a section in
# docs/runbooks.md, or for agents and rollouts in docs/fleet/monitoring.md.
# `severity: critical` means that something does not work now.
groups:
  - name: p2p-tracker
    rules:
      # The members that trackers know of, or the targets if there are more of those.
      - record: job:p2p_trackers:count
        expr: |
          max by (job) (
            count by (job, instance) (p2p_tracker_member_linked{job="p2p-tracker"}) + 1
            or count by (job) (up{job="p2p-tracker"})
          )

      - alert: P2PNoLeader
        expr: |
          max by (job) (p2p_tracker_has_leader{job="p2p-tracker"}) == 0
          or sum by (job) (up{job="p2p-tracker"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No tracker leads: nothing can be published"

      - alert: P2PNoSpareTracker
        expr: |
          sum by (job) (up{job="p2p-tracker"})
            <= floor(job:p2p_trackers:count / 2) + 1
          and job:p2p_trackers:count > 2
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "If one more tracker fails, nothing can be published"

      - alert: P2PTrackerDown
        expr: up{job="p2p-tracker"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Tracker {{ $labels.instance }} does not answer"

      # A target that service discovery drops has no `up` any more, so P2PTrackerDown is silent.
      - alert: P2PTrackerNotScraped
        expr: |
          job:p2p_trackers:count > count by (job) (up{job="p2p-tracker"})
          or absent(up{job="p2p-tracker"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A tracker is missing from the targets of Prometheus"

      - alert: P2PTrackerRestarts
        expr: changes(process_start_time_seconds{job="p2p-tracker"}[1h]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "Tracker {{ $labels.instance }} started {{ $value }} times within an hour"

      - alert: P2PLeaderChangesOften
        expr: |
          max by (job) (
            sum by (job, instance) (
              increase(p2p_tracker_leader_changes_total{job="p2p-tracker", reason!="handed_over"}[15m])
            )
          ) >= 4
        labels: {severity: warning}
        annotations:
          summary: "The leader changed {{ printf \"%.0f\" $value }} times in 15 minutes"

      - alert: P2PTrackerNotAdmitted
        expr: p2p_tracker_members_refused{job="p2p-tracker"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and another tracker refuse each other"

      - alert: P2PLinkSlow
        expr: avg_over_time(p2p_tracker_member_round_trip_seconds{job="p2p-tracker"}[10m]) > 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits {{ $value | humanizeDuration }} for {{ $labels.member }}"

      - alert: P2PTrackerFallsBehind
        expr: max by (job, member) (p2p_tracker_member_log_lag_entries{job="p2p-tracker"}) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Tracker {{ $labels.member }} is {{ $value }} log entries behind"

      - alert: P2PWritesFail
        expr: |
          sum by (job) (
            increase(p2p_tracker_operations_total{job="p2p-tracker", outcome="unanswered"}[15m])
          ) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ printf \"%.0f\" $value }} writes got no answer from the log in 15 minutes"

      - alert: P2PClientsRefused
        expr: |
          sum by (job, instance, limit) (
            increase(p2p_tracker_limit_refusals_total{job="p2p-tracker"}[15m])
          ) > 100
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients: the limit '{{ $labels.limit }}' is reached"

      - alert: P2PCommitsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, le) (
            rate(p2p_tracker_commit_duration_seconds_bucket{job="p2p-tracker"}[5m])
          )) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One write in a hundred takes over 250 ms"

      - alert: P2PDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(p2p_tracker_sync_duration_seconds_bucket{job="p2p-tracker"}[5m])
          )) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes over 500 ms to sync"

      - alert: P2PMachineOverloaded
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(p2p_tracker_loop_delay_seconds_bucket{job="p2p-tracker"}[5m])
          )) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Tracker {{ $labels.instance }} runs over 250 ms late"

      - alert: P2PFewDescriptors
        expr: |
          process_open_fds{job="p2p-tracker"} / process_max_fds{job="p2p-tracker"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its files open"

      - alert: P2PDiskFull
        expr: p2p_tracker_disk_full{job="p2p-tracker"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: it takes no writes"

      - alert: P2PDiskHangs
        expr: p2p_tracker_disk_hang_seconds{job="p2p-tracker"} > 10
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs: it confirms no writes"

      - alert: P2PDiskFills
        expr: |
          p2p_tracker_free_bytes{job="p2p-tracker"} < 2e9
          or (
            p2p_tracker_free_bytes{job="p2p-tracker"} < 50e9
            and predict_linear(p2p_tracker_free_bytes{job="p2p-tracker"}[6h], 24 * 3600) < 0
          )
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"

      - alert: P2PLogGrows
        expr: p2p_tracker_log_bytes{job="p2p-tracker"} > 8e9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} has {{ $value | humanize1024 }}B"

      - alert: P2PBackupOld
        expr: time() - max by (job) (p2p_tracker_backup_timestamp_seconds{job="p2p-tracker"}) > 129600
        labels: {severity: warning}
        annotations:
          summary: "The last backup was made {{ $value | humanizeDuration }} ago"

      - alert: P2PNoBackup
        expr: |
          max by (job) (up{job="p2p-tracker"}) == 1
            unless max by (job) (p2p_tracker_backup_timestamp_seconds{job="p2p-tracker"})
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "There is no backup of the cluster"

      - alert: P2PNamesWithoutSeeder
        expr: max by (job) (p2p_tracker_names_unseeded{job="p2p-tracker"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Nobody can fetch the newest version of {{ $value }} names"

      - alert: P2PCopiesMissing
        expr: max by (job) (p2p_tracker_versions_missing_copies{job="p2p-tracker"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Pushed versions with too few copies: {{ $value }}"

      - alert: P2PRolloutHalted
        expr: max by (job) (p2p_tracker_rollouts{job="p2p-tracker", state="halted"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Rollouts that a failed switch has halted: {{ $value }}"

      - alert: P2PRolloutBlocked
        expr: max by (job) (p2p_tracker_rollouts{job="p2p-tracker", state="blocked"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Rollouts that wait for a host that is down: {{ $value }}"

      # A host that retries is down between its attempts, too.
      - alert: P2PHostDown
        expr: max by (job) (p2p_tracker_agents_down{job="p2p-tracker"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Hosts that are out of service after a failed switch: {{ $value }}"

      # Without --at-once a failure halts nothing, and no host retries it.
      - alert: P2PSwitchFailed
        expr: |
          max by (job) (p2p_tracker_switches{job="p2p-tracker", state="failed"}) > 0
          unless max by (job) (p2p_tracker_rollouts{job="p2p-tracker", state="halted"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Failed switch commands: {{ $value }}"

      - alert: P2PRolloutHangs
        expr: max by (job) (p2p_tracker_placement_incomplete_seconds{job="p2p-tracker"}) > 7200
        labels: {severity: warning}
        annotations:
          summary: "A placement has been incomplete for {{ $value | humanizeDuration }}"

      - alert: P2PAgentGone
        expr: max by (job) (p2p_tracker_agents{job="p2p-tracker", state="gone"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Hosts whose agent is gone: {{ $value }}"

      - alert: P2PCertificateEnds
        expr: |
          p2p_tracker_certificate_expiry_timestamp_seconds{job="p2p-tracker"} - time() < 7 * 86400
          or p2p_tracker_authority_expiry_timestamp_seconds{job="p2p-tracker"} - time() < 90 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"

      - alert: P2PInternalFailure
        expr: increase(p2p_tracker_failures_total{job="p2p-tracker"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had an internal error; its log has the cause"
