# Alerts for Prometheus: load it with rule_files. They take the job `baton` for the members of one cluster.
groups:
  - name: baton
    rules:
      - alert: BatonMemberDown
        expr: up{job="baton"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "The cluster goes on as long as a majority of its members is up. Start this one again."

      - alert: BatonNoLeader
        expr: etcd_server_has_leader{job="baton"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "It cannot take writes, nor grant locks. If all members say so, a majority is down or cut off."

      - alert: BatonLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="baton"}[15m]) >= 4
        labels: { severity: warning }
        annotations:
          summary: "The leader changed {{ $value | humanize }} times within 15 minutes"
          description: "Look at the disks and at the network between members."

      - alert: BatonSlowDisk
        expr: |
          histogram_quantile(0.99,
            sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="baton"}[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Syncing to disk takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "Every write waits for it. It should take less than 10 ms."

      # Every member reports every alarm. server_id is the member that the alarm names, or 0 for the whole cluster.
      - alert: BatonCorruptAlarm
        expr: max by (job, server_id) (etcd_debugging_server_alarms{job="baton", alarm_type="CORRUPT"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'CORRUPT alarm for {{ if eq $labels.server_id "0" }}the whole cluster{{ else }}member {{ $labels.server_id }}{{ end }}'
          description: "Replicas have diverged, and the affected members refuse requests. Run `batonctl alarm list` and read the server logs."

      - alert: BatonNoSpaceAlarm
        expr: max by (job, server_id) (etcd_debugging_server_alarms{job="baton", alarm_type="NOSPACE"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "NOSPACE alarm raised by member {{ $labels.server_id }}"
          description: "The cluster refuses puts and pushes, and locks use a bounded reserve. Free space or raise quota-backend-bytes; the alarm then clears itself."

      # The quota gauge is 0 when the quota is disabled.
      - alert: BatonNearlyFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes{job="baton"} / (etcd_server_quota_backend_bytes{job="baton"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its quota"
          description: "At the quota, puts and pushes are refused. Delete keys, compact, or raise quota-backend-bytes."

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
          summary: "A certificate of {{ $labels.instance }} is valid for {{ $value | humanize }} more days"
          description: "Replace the files. They are read anew without a restart."

      - alert: BatonCertificateNotUsable
        expr: baton_tls_files_unusable{job="baton"} > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the TLS files that replaced its own"
          description: "What they were before stays in use until it ends. The log names what is wrong."

      - alert: BatonConnectionsRefused
        expr: increase(baton_connections_refused_total{job="baton"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses clients for want of file descriptors"
          description: "Raise LimitNOFILE, or find the clients that leave connections open."

      - alert: BatonLocksNotCleared
        expr: increase(baton_lock_cleanup_failures_total{job="baton"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot remove the lock keys of disconnected clients"
          description: "Others wait for these locks until the clients' leases end. Is there a leader?"
