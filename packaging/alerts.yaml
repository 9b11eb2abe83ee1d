# Prometheus alert rules for members that are scraped as the job `baton`. Load them with rule_files.
# The optional target labels `namespace` and `cluster` tell clusters apart. Aggregations keep them,
# so that a healthy cluster cannot hide a failing one.
# The runbook in docs/trouble.md has an entry for each alert, and alerts-test.yaml tests them. `batonctl status` reports the
# condition behind each alert.
groups:
  - name: baton
    rules:
      - alert: BatonMemberDown
        expr: up{job="baton"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "The cluster keeps serving while it has quorum. Restart this member."

      # A pod that is pending or deleted leaves the scrape targets, so only the other members can report it.
      - alert: BatonVoterMissing
        expr: |
          max by (job, namespace, cluster) (baton_cluster_failure_tolerance{job="baton"})
            < floor((max by (job, namespace, cluster) (baton_cluster_expected_voters{job="baton"}) - 1) / 2)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A voter is missing or unhealthy, and the cluster tolerates {{ $value }} more failures"
          description: "`batonctl status` names the member. Restart or replace it before you stop another one."

      # The hour covers a cluster whose targets have vanished while those of other clusters remain.
      - alert: BatonClusterDown
        expr: |
          count by (job, namespace, cluster) (max_over_time(up{job="baton"}[1h]))
            unless max by (job, namespace, cluster) (up{job="baton"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No member of the cluster can be scraped"
          description: "The cluster is down, or Prometheus cannot reach it. Run `batonctl status`."

      # Counting targets cannot prove quorum, because observers are targets too.
      # The last clause leaves a reported loss of quorum to BatonNoLeader.
      - alert: BatonLeaderNotScraped
        expr: |
          max by (job, namespace, cluster) (up{job="baton"}) == 1
            unless max by (job, namespace, cluster) (etcd_server_is_leader{job="baton"}) == 1
            unless max by (job, namespace, cluster) (etcd_server_has_leader{job="baton"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No scraped member is the leader"
          description: "Alerts about locks and queues cannot fire. Check that every voter is up and is scraped."

      - alert: BatonNotScraped
        expr: absent(up{job="baton"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The scrape job baton has no targets"
          description: "No member is monitored. Check that the members exist, and that their job is named baton."

      - alert: BatonNoLeader
        expr: etcd_server_has_leader{job="baton"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: "It cannot accept writes or grant locks. If all members report this, the cluster has lost quorum."

      - alert: BatonLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="baton"}[15m]) >= 4
        labels: { severity: warning }
        annotations:
          summary: "The leader changed {{ $value | humanize }} times within 15 minutes"
          description: "Check disk latency and the network between the members."

      - alert: BatonSlowDisk
        expr: |
          histogram_quantile(0.99,
            sum by (namespace, cluster, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="baton"}[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Every write waits for an fsync, which should take less than 10 ms."

      - alert: BatonMemberUnhealthy
        expr: baton_member_healthy{job="baton"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot sync, store or apply entries in time"
          description: "Its clients fail over if the other members are healthy. `batonctl status` names the cause."

      - alert: BatonClockSkew
        expr: abs(baton_clock_offset_seconds{job="baton"}) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "The member uses the cluster time instead. Check its time synchronization."

      - alert: BatonDivergedStateSaved
        expr: baton_diverged_states_saved{job="baton"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has saved a diverged state"
          description: "It may hold writes that the cluster lacks. Review diverged/ in the data directory, then move the files elsewhere."

      - alert: BatonRolledBack
        expr: max by (job, namespace, cluster) (baton_rollback_detected{job="baton"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The cluster's data was rolled back, so fencing tokens repeat"
          description: "A session has seen a higher revision than the cluster has. `batonctl status` names it. Stop all members, and recover with --force-new-cluster."

      # Every member reports every alarm. server_id is the member that the alarm names, or 0 for the whole cluster.
      - alert: BatonCorruptAlarm
        expr: max by (job, namespace, cluster, server_id) (etcd_debugging_server_alarms{job="baton", alarm_type="CORRUPT"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'CORRUPT alarm for {{ if eq $labels.server_id "0" }}the whole cluster{{ else }}member {{ $labels.server_id }}{{ end }}'
          description: "Replicas have diverged, and the affected members refuse requests. Run `batonctl alarm list` and read the server logs."

      - alert: BatonNoSpaceAlarm
        expr: max by (job, namespace, cluster, server_id) (etcd_debugging_server_alarms{job="baton", alarm_type="NOSPACE"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "NOSPACE alarm raised by member {{ $labels.server_id }}"
          description: "The cluster refuses puts and pushes, and locks use a bounded reserve. Free space, or raise quota-backend-bytes or the volume size; the alarm then clears itself."

      # The quota gauge is 0 when the quota is disabled.
      - alert: BatonNearlyFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes{job="baton"} / (etcd_server_quota_backend_bytes{job="baton"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its quota"
          description: "At the quota, puts and pushes are refused. Delete keys, compact, or raise quota-backend-bytes or the volume size."

      - alert: BatonHistoryFillsMemory
        expr: baton_history_memory_bytes{job="baton"} > (baton_history_memory_limit_bytes{job="baton"} > 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The history on {{ $labels.instance }} uses more than a quarter of the memory limit"
          description: "Set auto-compaction-retention, run `batonctl compaction`, or raise the memory limit."

      - alert: BatonKeysFillMemory
        expr: rate(baton_memory_refusals_total{job="baton"}[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses puts and pushes because its keys fill the memory limit"
          description: "Delete keys, drain queues, compact, or raise the memory limit."

      - alert: BatonCertificateEnds
        expr: baton_certificate_days_left{job="baton"} < 14
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanize }} days"
          description: "Replace the files. The member reloads them without a restart."

      - alert: BatonCertificateNotUsable
        expr: baton_tls_files_unusable{job="baton"} > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot load its new TLS files"
          description: "The previous certificate stays in use until it expires. The server log has the reason."

      # The lowest age counts, because a member that lags has an old record.
      - alert: BatonBackupOverdue
        expr: |
          min by (job, namespace, cluster) (baton_backup_age_seconds{job="baton"})
            > max by (job, namespace, cluster) (baton_backup_age_limit_seconds{job="baton"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "No backup has succeeded for {{ $value | humanizeDuration }}"
          description: "Check the log of the backup job."

      - alert: BatonSessionsRefused
        expr: increase(baton_sessions_refused_total{job="baton"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses new sessions because it is running out of memory or file descriptors"
          description: "Raise the limit that `batonctl status` names, or add members."

      - alert: BatonConnectionsRefused
        expr: increase(baton_connections_refused_total{job="baton"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses connections because it has run out of memory or file descriptors"
          description: "Raise the memory limit or LimitNOFILE, or find the clients that leave connections open."

      - alert: BatonLocksNotCleared
        expr: increase(baton_lock_cleanup_failures_total{job="baton"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot remove the lock keys of disconnected clients"
          description: "These locks stay held until their leases expire. Check that the cluster has a leader."

  # Only the leader reports these metrics. The minute in max_over_time keeps an alert active across a failover.
  - name: baton-recipes
    rules:
      - alert: BatonDeadlock
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="deadlock"}[1m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Deadlocks: {{ $value }}"
          description: "Clients wait for each other. Run `batonctl status`, and force-release one of the locks."

      - alert: BatonPossibleDeadlock
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="possible_deadlock"}[1m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Possible deadlocks: {{ $value }}"
          description: "Sessions wait for each other. Run `batonctl status`, and check whether the clients are stuck."

      - alert: BatonLockBlocked
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="lock_blocked"}[1m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Locks blocked by a foreign key: {{ $value }}"
          description: "Run `batonctl status`, which names the key. Delete the key, or rename the lock."

      - alert: BatonLongHold
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="long_hold"}[1m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Locks with waiters that have not changed hands: {{ $value }}"
          description: "Run `batonctl status`, and check whether the holder is stuck."

      - alert: BatonQueueWithoutWorkers
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="no_workers"}[1m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queues with available jobs and no worker: {{ $value }}"
          description: "Run `batonctl status`, and start the workers."

      - alert: BatonQueueBacklog
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="backlog"}[1m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Queues whose jobs wait for more than a minute: {{ $value }}"
          description: "Run `batonctl status`, and add workers or resume the queue."

      - alert: BatonDeadJobs
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="dead_jobs"}[1m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queues with dead-lettered jobs: {{ $value }}"
          description: "Run `batonctl status`, and revive or discard the jobs."

      - alert: BatonOverdueClaims
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="overdue_claims"}[1m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queues with jobs that are still claimed long after their time limit: {{ $value }}"
          description: "Run `batonctl status`, and restart the hung workers."

      - alert: BatonScheduleFailing
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="schedule_failing"}[1m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Schedules whose last run failed: {{ $value }}"
          description: "Run `batonctl schedule list` for the results."

      - alert: BatonScheduleOverdue
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="schedule_overdue"}[1m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Schedules that are overdue or cannot run: {{ $value }}"
          description: "Run `batonctl status` for the reason."

      - alert: BatonScheduleSkipping
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="schedule_skipping"}[1m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Schedules that keep skipping ticks: {{ $value }}"
          description: "Run `batonctl status` for the reason."

      - alert: BatonServiceUnhealthy
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="service_unhealthy"}[1m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Services without a ready instance: {{ $value }}"
          description: "Run `batonctl status`, and check the instances."

      - alert: BatonShardsUnowned
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="unowned_shards"}[1m])) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Shard groups with unowned shards: {{ $value }}"
          description: "Run `batonctl status` for the cause."

      - alert: BatonShardsFailing
        expr: max by (job, namespace, cluster) (max_over_time(baton_problems{job="baton", kind="failing_shards"}[1m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Shard groups whose handlers fail: {{ $value }}"
          description: "Run `batonctl status`, which names a worker and its error. Fix or drain the worker."

      - alert: BatonHoldsExpiring
        expr: sum by (job, namespace, cluster, lock) (increase(baton_lock_holds_expired_total{job="baton"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A holder of {{ if $labels.lock }}{{ $labels.lock }}{{ else }}a lock{{ end }} lost it because its lease expired"
          description: "The holder crashed, stalled or was partitioned, and its work may be incomplete."

      - alert: BatonJobsFailing
        expr: |
          sum by (job, namespace, cluster, queue) (rate(baton_queue_failed_total{job="baton"}[10m]))
            > sum by (job, namespace, cluster, queue) (rate(baton_queue_completed_total{job="baton"}[10m]))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Most job attempts fail{{ if $labels.queue }} in the queue {{ $labels.queue }}{{ end }}"
          description: "Run `batonctl queue jobs NAME --state delayed` for the errors."
