# Tests of alerts.yaml: promtool test rules packaging/alerts-test.yaml
# The members are a, b and c. Samples are one minute apart.
rule_files: [alerts.yaml]
tests:
  - name: a member that is down, or has no leader, alerts after a delay
    interval: 1m
    input_series:
      - { series: 'up{job="baton", instance="a"}', values: 1 0x5 }
      - { series: 'up{job="baton", instance="b"}', values: 1x6 }
      - { series: 'etcd_server_has_leader{job="baton", instance="b"}', values: 1 0x5 }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: [] }
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BatonMemberDown"}', value: 1 }
          - { labels: '{alertname="BatonNoLeader"}', value: 1 }

  - name: a missing voter alerts in a cluster of three or five, and a single member does not
    interval: 1m
    input_series:
      - &scraped { series: 'up{job="baton", instance="a"}', values: 1x50 }
      - &leader { series: 'etcd_server_is_leader{job="baton", instance="a"}', values: 1x50 }
      - { series: 'baton_cluster_expected_voters{job="baton", instance="a"}', values: 1x9 3x19 5x19 }
      - { series: 'baton_cluster_failure_tolerance{job="baton", instance="a"}', values: 0x9 1x9 0x9 2x9 1x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 19m, exp_samples: [] }
      - { expr: *firing, eval_time: 29m, exp_samples: [{ labels: '{alertname="BatonVoterMissing"}', value: 1 }] }
      - { expr: *firing, eval_time: 39m, exp_samples: [] }
      - { expr: *firing, eval_time: 49m, exp_samples: [{ labels: '{alertname="BatonVoterMissing"}', value: 1 }] }

  - name: members that are scraped under another job name raise an alert
    interval: 1m
    input_series:
      - { series: 'up{job="pods", instance="a"}', values: 1x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [{ labels: '{alertname="BatonNotScraped"}', value: 1 }] }

  - name: a cluster that is entirely down is critical until it returns
    interval: 1m
    input_series:
      - { series: 'up{job="baton", instance="a"}', values: 1 0x4 1x3 }
      - { series: 'up{job="baton", instance="b"}', values: 1 0x8 }
    promql_expr_test:
      - expr: &critical count by (alertname, namespace, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="BatonClusterDown"}', value: 1 }
      - { expr: *critical, eval_time: 6m, exp_samples: [] }

  - name: members that could never be scraped are critical
    interval: 1m
    input_series:
      - { series: 'up{job="baton", instance="a"}', values: 0x9 }
      - { series: 'up{job="baton", instance="b"}', values: 0x9 }
    promql_expr_test:
      - expr: *critical
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonClusterDown"}', value: 1 }

  - name: one failed scrape of a single member is not critical
    interval: 1m
    input_series:
      - { series: 'up{job="baton", instance="a"}', values: 1 0 1 }
    promql_expr_test:
      - { expr: *critical, eval_time: 1m, exp_samples: [] }
      - { expr: *critical, eval_time: 2m, exp_samples: [] }

  - name: the only cluster stays critical after its targets have vanished
    interval: 1m
    input_series:
      - { series: 'up{job="baton", instance="a"}', values: 1 stale }
    promql_expr_test:
      - expr: *critical
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="BatonClusterDown"}', value: 1 }
      - expr: *critical
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="BatonNotScraped"}', value: 1 }

  - name: a healthy cluster hides neither one that is down nor one whose targets have vanished
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'up{job="baton", namespace="x", instance="b"}', values: 0x9 }
      - { series: 'up{job="baton", cluster="y", instance="c"}', values: 1 stale }
    promql_expr_test:
      - expr: *critical
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonClusterDown", namespace="x"}', value: 1 }
          - { labels: '{alertname="BatonClusterDown", cluster="y"}', value: 1 }

  - name: observers that are down are not critical, even if they outnumber the voters
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'up{job="baton", instance="b"}', values: 0x9 }
      - { series: 'up{job="baton", instance="c"}', values: 0x9 }
    promql_expr_test:
      - { expr: *critical, eval_time: 9m, exp_samples: [] }

  - name: an observer that outlives the voters raises one critical alert
    interval: 1m
    input_series:
      - { series: 'up{job="baton", instance="a"}', values: 0x9 }
      - { series: 'up{job="baton", instance="b"}', values: 1x9 }
      - { series: 'etcd_server_is_leader{job="baton", instance="b"}', values: 0x9 }
      - { series: 'etcd_server_has_leader{job="baton", instance="b"}', values: 0x9 }
    promql_expr_test:
      - expr: *critical
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonNoLeader"}', value: 1 }

  - name: a leader that is not scraped is critical, even beside the leader of another cluster
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'up{job="baton", namespace="x", instance="b"}', values: 1x9 }
      - { series: 'etcd_server_is_leader{job="baton", namespace="x", instance="b"}', values: 0x9 }
      - { series: 'etcd_server_has_leader{job="baton", namespace="x", instance="b"}', values: 1x9 }
    promql_expr_test:
      - { expr: *critical, eval_time: 4m, exp_samples: [] }
      - expr: *critical
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonLeaderNotScraped", namespace="x"}', value: 1 }

  - name: targets that respond without a member's metrics are critical
    interval: 1m
    input_series:
      - *scraped
    promql_expr_test:
      - expr: *critical
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonLeaderNotScraped"}', value: 1 }

  - name: a healthy cluster does not hide the missing voter of another
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'baton_cluster_expected_voters{job="baton", instance="a"}', values: 3x9 }
      - { series: 'baton_cluster_failure_tolerance{job="baton", instance="a"}', values: 1x9 }
      - { series: 'baton_cluster_expected_voters{job="baton", namespace="x", instance="b"}', values: 3x9 }
      - { series: 'baton_cluster_failure_tolerance{job="baton", namespace="x", instance="b"}', values: 0x9 }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonVoterMissing"}', value: 1 }

  - name: a healthy cluster does not hide the stopped backup job of another
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'baton_backup_age_seconds{job="baton", instance="a"}', values: 0x9 }
      - { series: 'baton_backup_age_limit_seconds{job="baton", instance="a"}', values: 300x9 }
      - { series: 'baton_backup_age_seconds{job="baton", namespace="x", instance="b"}', values: 0+60x9 }
      - { series: 'baton_backup_age_limit_seconds{job="baton", namespace="x", instance="b"}', values: 300x9 }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="BatonBackupOverdue"}', value: 1 }

  - name: each problem in the health report of member a raises one alert
    interval: 1m
    input_series:
      - { series: 'baton_member_healthy{job="baton", instance="a"}', values: 0x5 }
      - { series: 'baton_member_healthy{job="baton", instance="b"}', values: 1x5 }
      - { series: 'baton_clock_offset_seconds{job="baton", instance="a"}', values: -120x5 }
      - { series: 'baton_clock_offset_seconds{job="baton", instance="b"}', values: 0.2x5 }
      - { series: 'baton_diverged_states_saved{job="baton", instance="a"}', values: 1x5 }
      - { series: 'baton_diverged_states_saved{job="baton", instance="b"}', values: 0x5 }
      - { series: 'baton_rollback_detected{job="baton", instance="a"}', values: 1x5 }
      - { series: 'baton_rollback_detected{job="baton", instance="b"}', values: 0x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BatonMemberUnhealthy"}', value: 1 }
          - { labels: '{alertname="BatonClockSkew"}', value: 1 }
          - { labels: '{alertname="BatonDivergedStateSaved"}', value: 1 }
          - { labels: '{alertname="BatonRolledBack"}', value: 1 }

  - name: a backup is overdue once the newest record exceeds its limit
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'baton_backup_age_seconds{job="baton", instance="a"}', values: 0+60x9 }
      - { series: 'baton_backup_age_seconds{job="baton", instance="b"}', values: 900+60x9 }
      - { series: 'baton_backup_age_limit_seconds{job="baton", instance="a"}', values: 300x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 8m, exp_samples: [{ labels: '{alertname="BatonBackupOverdue"}', value: 1 }] }

  - name: a backup job that never succeeds is overdue, counting from its first attempt
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'baton_backup_age_seconds{job="baton", instance="a"}', values: NaN NaN NaN 0+60x9 }
      - { series: 'baton_backup_age_limit_seconds{job="baton", instance="a"}', values: NaN NaN NaN 300x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="BatonBackupOverdue"}', value: 1 }

  - name: only a member with a quota can be nearly full
    interval: 1m
    input_series:
      - { series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="baton", instance="a"}', values: 90x15 }
      - { series: 'etcd_server_quota_backend_bytes{job="baton", instance="a"}', values: 100x15 }
      - { series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="baton", instance="b"}', values: 90x15 }
      - { series: 'etcd_server_quota_backend_bytes{job="baton", instance="b"}', values: 0x15 }
    alert_rule_test:
      - alertname: BatonNearlyFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job: baton, instance: a, severity: warning }
            exp_annotations:
              summary: a has used 90% of its quota
              description: At the quota, puts and pushes are refused. Delete keys, compact, or raise quota-backend-bytes or the volume size.

  - name: each fault of member a raises one alert, and the healthy member b raises none
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'etcd_server_leader_changes_seen_total{job="baton", instance="a"}', values: 0+1x15 }
      - { series: 'etcd_server_leader_changes_seen_total{job="baton", instance="b"}', values: 0 1x14 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="baton", instance="a", le="0.008"}', values: 0x15 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="baton", instance="a", le="0.256"}', values: 0+9x15 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="baton", instance="a", le="+Inf"}', values: 0+9x15 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="baton", instance="b", le="0.008"}', values: 0+9x15 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="baton", instance="b", le="+Inf"}', values: 0+9x15 }
      - { series: 'etcd_debugging_server_alarms{job="baton", instance="a", alarm_type="CORRUPT", server_id="1"}', values: 1x15 }
      - { series: 'etcd_debugging_server_alarms{job="baton", instance="b", alarm_type="CORRUPT", server_id="1"}', values: 1x15 }
      - { series: 'etcd_debugging_server_alarms{job="baton", instance="a", alarm_type="NOSPACE", server_id="1"}', values: 1x15 }
      - { series: 'etcd_debugging_server_alarms{job="baton", instance="b", alarm_type="NOSPACE", server_id="2"}', values: 0x15 }
      - { series: 'baton_history_memory_bytes{job="baton", instance="a"}', values: 2x15 }
      - { series: 'baton_history_memory_limit_bytes{job="baton", instance="a"}', values: 1x15 }
      - { series: 'baton_history_memory_bytes{job="baton", instance="b"}', values: 2x15 }
      - { series: 'baton_history_memory_limit_bytes{job="baton", instance="b"}', values: 0x15 }
      - { series: 'baton_memory_refusals_total{job="baton", instance="a"}', values: 0+1x15 }
      - { series: 'baton_memory_refusals_total{job="baton", instance="b"}', values: 7x15 }
      - { series: 'baton_certificate_days_left{job="baton", instance="a"}', values: 13x15 }
      - { series: 'baton_certificate_days_left{job="baton", instance="b"}', values: 15x15 }
      - { series: 'baton_tls_files_unusable{job="baton", instance="a"}', values: 1x15 }
      - { series: 'baton_tls_files_unusable{job="baton", instance="b"}', values: 0x15 }
      - { series: 'baton_sessions_refused_total{job="baton", instance="a"}', values: 0+1x15 }
      - { series: 'baton_sessions_refused_total{job="baton", instance="b"}', values: 7x15 }
      - { series: 'baton_connections_refused_total{job="baton", instance="a"}', values: 0+1x15 }
      - { series: 'baton_connections_refused_total{job="baton", instance="b"}', values: 7x15 }
      - { series: 'baton_lock_cleanup_failures_total{job="baton", instance="a"}', values: 0+1x15 }
      - { series: 'baton_lock_cleanup_failures_total{job="baton", instance="b"}', values: 7x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BatonLeaderChanges"}', value: 1 }
          - { labels: '{alertname="BatonSlowDisk"}', value: 1 }
          - { labels: '{alertname="BatonCorruptAlarm"}', value: 1 }
          - { labels: '{alertname="BatonNoSpaceAlarm"}', value: 1 }
          - { labels: '{alertname="BatonHistoryFillsMemory"}', value: 1 }
          - { labels: '{alertname="BatonKeysFillMemory"}', value: 1 }
          - { labels: '{alertname="BatonCertificateEnds"}', value: 1 }
          - { labels: '{alertname="BatonCertificateNotUsable"}', value: 1 }
          - { labels: '{alertname="BatonSessionsRefused"}', value: 1 }
          - { labels: '{alertname="BatonConnectionsRefused"}', value: 1 }
          - { labels: '{alertname="BatonLocksNotCleared"}', value: 1 }

  - name: each lasting problem raises its alert
    interval: 1m
    input_series:
      - *scraped
      - *leader
      - { series: 'baton_problems{job="baton", instance="a", kind="deadlock"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="possible_deadlock"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="lock_blocked"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="long_hold"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="no_workers"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="backlog"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="dead_jobs"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="schedule_failing"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="schedule_overdue"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="service_unhealthy"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="unowned_shards"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="overdue_claims"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="schedule_skipping"}', values: 1x15 }
      - { series: 'baton_problems{job="baton", instance="a", kind="failing_shards"}', values: 1x15 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BatonDeadlock"}', value: 1 }
          - { labels: '{alertname="BatonPossibleDeadlock"}', value: 1 }
          - { labels: '{alertname="BatonLockBlocked"}', value: 1 }
          - { labels: '{alertname="BatonLongHold"}', value: 1 }
          - { labels: '{alertname="BatonQueueWithoutWorkers"}', value: 1 }
          - { labels: '{alertname="BatonQueueBacklog"}', value: 1 }
          - { labels: '{alertname="BatonDeadJobs"}', value: 1 }
          - { labels: '{alertname="BatonScheduleFailing"}', value: 1 }
          - { labels: '{alertname="BatonScheduleOverdue"}', value: 1 }
          - { labels: '{alertname="BatonServiceUnhealthy"}', value: 1 }
          - { labels: '{alertname="BatonShardsUnowned"}', value: 1 }
          - { labels: '{alertname="BatonOverdueClaims"}', value: 1 }
          - { labels: '{alertname="BatonScheduleSkipping"}', value: 1 }
          - { labels: '{alertname="BatonShardsFailing"}', value: 1 }

  - name: an alert survives a scrape without a leader, and resolves with its problem
    interval: 1m
    input_series:
      - { series: 'baton_problems{job="baton", instance="a", kind="deadlock"}', values: 2 2 2 0 0 0 0 0 }
      - { series: 'baton_problems{job="baton", instance="b", kind="deadlock"}', values: 0 0 0 0 2 0 0 0 }
    alert_rule_test:
      - alertname: BatonDeadlock
        eval_time: 4m
        exp_alerts:
          - exp_labels: { job: baton, severity: critical }
            exp_annotations:
              summary: "Deadlocks: 2"
              description: Clients wait for each other. Run `batonctl status`, and force-release one of the locks.
      - { alertname: BatonDeadlock, eval_time: 7m, exp_alerts: [] }

  - name: expired holds alert by lock, also without a name
    interval: 1m
    input_series:
      - { series: 'baton_lock_holds_expired_total{job="baton", instance="a", lock="deploy"}', values: 0 1x20 }
      - { series: 'baton_lock_holds_expired_total{job="baton", instance="a", lock="quiet"}', values: 3x20 }
      - { series: 'baton_lock_holds_expired_total{job="baton", instance="b"}', values: 0 1x20 }
    alert_rule_test:
      - alertname: BatonHoldsExpiring
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: baton, lock: deploy, severity: warning }
            exp_annotations:
              summary: A holder of deploy lost it because its lease expired
              description: &expired The holder crashed, stalled or was partitioned, and its work may be incomplete.
          - exp_labels: { job: baton, severity: warning }
            exp_annotations: { summary: A holder of a lock lost it because its lease expired, description: *expired }
      - { alertname: BatonHoldsExpiring, eval_time: 20m, exp_alerts: [] }

  - name: a queue alerts only if more attempts fail than complete
    interval: 1m
    input_series:
      - { series: 'baton_queue_failed_total{job="baton", instance="a", queue="mail"}', values: 0+3x20 }
      - { series: 'baton_queue_completed_total{job="baton", instance="a", queue="mail"}', values: 0+1x20 }
      - { series: 'baton_queue_failed_total{job="baton", instance="a", queue="flaky"}', values: 0+1x20 }
      - { series: 'baton_queue_completed_total{job="baton", instance="a", queue="flaky"}', values: 0+3x20 }
    alert_rule_test:
      - alertname: BatonJobsFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: baton, queue: mail, severity: warning }
            exp_annotations:
              summary: Most job attempts fail in the queue mail
              description: Run `batonctl queue jobs NAME --state delayed` for the errors.
