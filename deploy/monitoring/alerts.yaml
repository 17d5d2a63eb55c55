# Alert rules for Prometheus, for nodes that it scrapes as the job "raft": docs/monitoring.md.
groups:
  - name: raft
    rules:
      - alert: RaftNodeDown
        expr: up{job="raft"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not responding. Check that it is running, and read its log."
      - alert: RaftClusterDown
        expr: absent(up{job="raft"} == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node is responding."
      - alert: RaftNoLeader
        expr: etcd_server_has_leader{job="raft"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader, and serves no requests. Run raft why-no-leader."
      # Only the leader has the metrics of the next two alerts, so they cannot fire meanwhile.
      - alert: RaftLeaderNotScraped
        expr: max(etcd_server_has_leader{job="raft"}) == 1 unless max(etcd_server_is_leader{job="raft"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The leader is not scraped, so refused writes would raise no alert. Run raft status, and add the leader to the job."
      # A migration refuses writes on purpose, and a full witness has its own alert.
      - alert: RaftWritesUnavailable
        expr: raft_write_obstacle{reason!~"migration|loading|full-witness"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster that {{ $labels.instance }} leads does not accept writes: {{ $labels.reason }}. Run raft doctor."
      - alert: RaftSurvivesNoFailure
        expr: raft_survives < 1 and (raft_members > 2 or raft_members_listed > raft_members)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "One more failure stops the cluster that {{ $labels.instance }} leads. Run raft status."
      - alert: RaftDataConflict
        expr: raft_troubles{kind=~"other-cluster|diverged|suspect-data|disputed-data|wrong-data"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}: hosts hold conflicting data. Run raft status."
      # Without the instance, since only the leader has the metric.
      - alert: RaftStandbyBehind
        expr: max without (instance, pod) (raft_standby_lag_seconds) > 30
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The standby {{ $labels.standby }} lacks recent writes, which a forced takeover would lose. Run raft status."
      - alert: RaftDiskFull
        expr: raft_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Writes are refused when a majority of the disks is full."
      - alert: RaftDiskFillingUp
        expr: raft_troubles{kind="disk-low"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} may have no room for the next snapshot. Free space, or enlarge the volume."
      - alert: RaftMemoryFillingUp
        expr: raft_troubles{kind="memory"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is running out of memory for data that cannot be evicted. Delete keys, or raise maxmemory."
      - alert: RaftFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total{job="raft"}[15m]) > 8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has seen frequent leader changes. Run raft why-leader, and check the network and the disks."
      - alert: RaftSlowDisk
        expr: histogram_quantile(0.99, rate(raft_stage_duration_seconds_bucket{job="raft",stage="sync"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Disk syncs are slow on {{ $labels.instance }}. Run raft doctor."
      - alert: RaftSlowRequests
        expr: histogram_quantile(0.99, rate(raft_stage_duration_seconds_bucket{job="raft",stage!="sync"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Requests are slow in the stage {{ $labels.stage }} on {{ $labels.instance }}. Run raft doctor."
      - alert: RaftLinkStalled
        expr: raft_link_silence_seconds > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} receives nothing from the migration's source. Run raft status, and check raft follow."
      - alert: RaftWitnessFillingUp
        expr: raft_witness_used_bytes / raft_witness_limit_bytes > 0.5 and etcd_server_is_leader == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The witness of {{ $labels.instance }} has used over half of its budget. Bring the missing data node back; raft status names it."
      - alert: RaftWitnessFull
        expr: raft_troubles{kind="witness-full"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes, because the witness's budget is used up. Run raft status."
      - alert: RaftOneCopy
        expr: raft_troubles{kind="one-copy"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports that writes have one copy less, so another failure may lose them. Run raft status."
      - alert: RaftWarning
        expr: >-
          raft_troubles{kind!~"other-cluster|diverged|suspect-data|disputed-data|wrong-data|disk-low|disk-full|memory|witness-full|one-copy"} > 0
          unless (raft_troubles{kind="link"} and ignoring(kind) raft_link_silence_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} warns of {{ $labels.kind }}. Run raft status."
      - alert: RaftBackupFailed
        expr: node_systemd_unit_state{name="raft-backup.service",state="failed"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The last backup on {{ $labels.instance }} has failed. Run journalctl -u raft-backup."
      - alert: RaftBackupJobFailed
        expr: kube_job_failed{job_name=~".*raft.*-backup-.*",condition="true"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The backup {{ $labels.job_name }} has failed. Read its log, and then delete the job."
      # The metric exists once a drill has reported. A drill that fails also raises RaftWarning.
      - alert: RaftDrillOverdue
        expr: time() - raft_drill_success_timestamp_seconds > 3 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} knows of no good restore drill in three days. Run raft restore --drill on the backups."
      # A standby is down while another one works.
      - alert: RaftArchiverDown
        expr: max by (job) (up{job=~"raft-archive.*"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No archiver of the job {{ $labels.job }} is running. Read the log of raft archive."
      # The last value of a dead archiver counts for a week, unless another has taken over.
      - alert: RaftArchiveBehind
        expr: time() - max by (job) (last_over_time(raft_archive_reach_timestamp_seconds[1w])) > 300
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Recent writes are not archived. Check that raft archive is running, and read its log."
      - alert: RaftArchiveGap
        expr: raft_archive_gaps_total > 0 unless raft_archive_gaps_total == raft_archive_gaps_total offset 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has missed a part of the log. Run raft inspect on the archive."
      - alert: RaftArchiveBackupFailed
        expr: increase(raft_archive_failed_backups_total[1h]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The full backups of {{ $labels.instance }} keep failing. Read its log."
