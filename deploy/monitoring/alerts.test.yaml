# For `promtool test rules`. Each alert is silent for the first ten minutes, and fires when the series change.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="raft",instance="a"}', values: 1x9 0x20 }
    alert_rule_test:
      - { alertname: RaftNodeDown, eval_time: 9m }
      - alertname: RaftNodeDown
        eval_time: 25m
        exp_alerts:
          - exp_labels: { job: "raft", instance: "a", severity: "warning" }
            exp_annotations: { summary: "a is not responding. Check that it is running, and read its log." }
  - interval: 1m
    input_series:
      - { series: 'etcd_server_has_leader{job="raft",instance="a"}', values: 1x9 0x20 }
      - { series: 'etcd_server_has_leader{job="etcd",instance="e"}', values: 0x30 }
    alert_rule_test:
      - { alertname: RaftNoLeader, eval_time: 9m }
      - alertname: RaftNoLeader
        eval_time: 25m
        exp_alerts:
          - exp_labels: { job: "raft", instance: "a", severity: "critical" }
            exp_annotations: { summary: "a knows no leader, and serves no requests. Run raft why-no-leader." }
  # a leads, and then a host that is not scraped. From minute 20 on, there is no leader.
  - interval: 1m
    input_series:
      - { series: 'etcd_server_has_leader{job="raft",instance="a"}', values: 1x19 0x10 }
      - { series: 'etcd_server_has_leader{job="raft",instance="b"}', values: 1x19 0x10 }
      - { series: 'etcd_server_is_leader{job="raft",instance="a"}', values: 1x9 0x20 }
      - { series: 'etcd_server_is_leader{job="raft",instance="b"}', values: 0x30 }
      - { series: 'etcd_server_is_leader{job="etcd",instance="e"}', values: 1x30 }
    alert_rule_test:
      - { alertname: RaftLeaderNotScraped, eval_time: 9m }
      - alertname: RaftLeaderNotScraped
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: "critical" }
            exp_annotations: { summary: "The leader is not scraped, so refused writes would raise no alert. Run raft status, and add the leader to the job." }
      - { alertname: RaftLeaderNotScraped, eval_time: 25m }
  - interval: 1m
    input_series:
      - { series: 'raft_write_obstacle{instance="a",reason="full-memory"}', values: _x10 1x20 }
      - { series: 'raft_write_obstacle{instance="b",reason="migration"}', values: 1x30 }
    alert_rule_test:
      - { alertname: RaftWritesUnavailable, eval_time: 9m }
      - alertname: RaftWritesUnavailable
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", reason: "full-memory", severity: "critical" }
            exp_annotations: { summary: "The cluster that a leads does not accept writes: full-memory. Run raft doctor." }
  - interval: 1m
    input_series:
      - { series: 'raft_survives{instance="a"}', values: 1x9 0x20 }
      - { series: 'raft_members{instance="a"}', values: 3x30 }
      - { series: 'raft_survives{instance="alone"}', values: 0x30 }
      - { series: 'raft_members{instance="alone"}', values: 1x30 }
      - { series: 'raft_members_listed{instance="alone"}', values: 1x30 }
      - { series: 'raft_survives{instance="restored"}', values: 0x30 }
      - { series: 'raft_members{instance="restored"}', values: 1x30 }
      - { series: 'raft_members_listed{instance="restored"}', values: 1x9 3x20 }
    alert_rule_test:
      - { alertname: RaftSurvivesNoFailure, eval_time: 9m }
      - alertname: RaftSurvivesNoFailure
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", severity: "critical" }
            exp_annotations: { summary: "One more failure stops the cluster that a leads. Run raft status." }
          - exp_labels: { instance: "restored", severity: "critical" }
            exp_annotations: { summary: "One more failure stops the cluster that restored leads. Run raft status." }
  - interval: 1m
    input_series:
      - { series: 'raft_troubles{instance="a",kind="other-cluster"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="diverged"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="suspect-data"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="wrong-data"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="listed-no-member"}', values: 0x9 1x20 }
    alert_rule_test:
      - { alertname: RaftDataConflict, eval_time: 9m }
      - alertname: RaftDataConflict
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "other-cluster", severity: "critical" }
            exp_annotations: { summary: "a reports other-cluster: hosts hold conflicting data. Run raft status." }
          - exp_labels: { instance: "a", kind: "diverged", severity: "critical" }
            exp_annotations: { summary: "a reports diverged: hosts hold conflicting data. Run raft status." }
          - exp_labels: { instance: "a", kind: "suspect-data", severity: "critical" }
            exp_annotations: { summary: "a reports suspect-data: hosts hold conflicting data. Run raft status." }
          - exp_labels: { instance: "a", kind: "wrong-data", severity: "critical" }
            exp_annotations: { summary: "a reports wrong-data: hosts hold conflicting data. Run raft status." }
      - alertname: RaftWarning
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "listed-no-member", severity: "warning" }
            exp_annotations: { summary: "a warns of listed-no-member. Run raft status." }
  - interval: 1m
    input_series:
      - { series: 'raft_disk_full{instance="a"}', values: 0x9 1x20 }
    alert_rule_test:
      - { alertname: RaftDiskFull, eval_time: 9m }
      - alertname: RaftDiskFull
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", severity: "critical" }
            exp_annotations: { summary: "The disk of a is full. Writes are refused when a majority of the disks is full." }
  - interval: 1m
    input_series:
      - { series: 'etcd_server_leader_changes_seen_total{job="raft",instance="a"}', values: 1x9 2+1x20 }
    alert_rule_test:
      - { alertname: RaftFrequentElections, eval_time: 9m }
      - alertname: RaftFrequentElections
        eval_time: 25m
        exp_alerts:
          - exp_labels: { job: "raft", instance: "a", severity: "warning" }
            exp_annotations: { summary: "a has seen frequent leader changes. Run raft why-leader, and check the network and the disks." }
  - interval: 1m
    input_series:
      - { series: 'raft_troubles{instance="a",kind="memory"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="memory-pressure"}', values: 0x9 1x20 }
    alert_rule_test:
      - { alertname: RaftMemoryFillingUp, eval_time: 9m }
      - alertname: RaftMemoryFillingUp
        eval_time: 12m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "memory", severity: "warning" }
            exp_annotations: { summary: "a is running out of memory for data that cannot be evicted. Delete keys, or raise maxmemory." }
      - { alertname: RaftWarning, eval_time: 9m }
      - alertname: RaftWarning
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "memory-pressure", severity: "warning" }
            exp_annotations: { summary: "a warns of memory-pressure. Run raft status." }
  - interval: 1m
    input_series:
      - { series: 'raft_stage_duration_seconds_bucket{job="raft",instance="a",stage="sync",le="0.004096"}', values: 0+100x14 1500+90x20 }
      - { series: 'raft_stage_duration_seconds_bucket{job="raft",instance="a",stage="sync",le="1.048576"}', values: 0+100x35 }
      - { series: 'raft_stage_duration_seconds_bucket{job="raft",instance="a",stage="sync",le="+Inf"}', values: 0+100x35 }
    alert_rule_test:
      - { alertname: RaftSlowDisk, eval_time: 14m }
      - alertname: RaftSlowDisk
        eval_time: 32m
        exp_alerts:
          - exp_labels: { job: "raft", instance: "a", stage: "sync", severity: "warning" }
            exp_annotations: { summary: "Disk syncs are slow on a. Run raft doctor." }
  - interval: 1m
    input_series:
      - { series: 'raft_stage_duration_seconds_bucket{job="raft",instance="a",stage="replication",le="0.004096"}', values: 0+100x14 1500+90x20 }
      - { series: 'raft_stage_duration_seconds_bucket{job="raft",instance="a",stage="replication",le="1.048576"}', values: 0+100x35 }
      - { series: 'raft_stage_duration_seconds_bucket{job="raft",instance="a",stage="replication",le="+Inf"}', values: 0+100x35 }
    alert_rule_test:
      - { alertname: RaftSlowRequests, eval_time: 14m }
      - alertname: RaftSlowRequests
        eval_time: 32m
        exp_alerts:
          - exp_labels: { job: "raft", instance: "a", stage: "replication", severity: "warning" }
            exp_annotations: { summary: "Requests are slow in the stage replication on a. Run raft doctor." }
  - interval: 1m
    input_series:
      - { series: 'raft_troubles{instance="a",kind="disk-low"}', values: 1x20 }
    alert_rule_test:
      - { alertname: RaftWarning, eval_time: 9m }
      - alertname: RaftDiskFillingUp
        eval_time: 9m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "disk-low", severity: "warning" }
            exp_annotations: { summary: "The disk of a may have no room for the next snapshot. Free space, or enlarge the volume." }
  - interval: 1m
    input_series:
      - { series: 'node_systemd_unit_state{instance="a",name="raft-backup.service",state="failed"}', values: 0x9 1x20 }
    alert_rule_test:
      - { alertname: RaftBackupFailed, eval_time: 9m }
      - alertname: RaftBackupFailed
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", name: "raft-backup.service", state: "failed", severity: "warning" }
            exp_annotations: { summary: "The last backup on a has failed. Run journalctl -u raft-backup." }
  - interval: 1m
    input_series:
      - { series: 'kube_job_failed{job_name="raft-backup-7",condition="true"}', values: 0x9 1x20 }
    alert_rule_test:
      - { alertname: RaftBackupJobFailed, eval_time: 9m }
      - alertname: RaftBackupJobFailed
        eval_time: 25m
        exp_alerts:
          - exp_labels: { job_name: "raft-backup-7", condition: "true", severity: "warning" }
            exp_annotations: { summary: "The backup raft-backup-7 has failed. Read its log, and then delete the job." }
  - interval: 1m
    input_series:
      - { series: 'up{job="raft",instance="a"}', values: 1x9 stale }
      - { series: 'up{job="raft",instance="b"}', values: 0x30 }
    alert_rule_test:
      - { alertname: RaftClusterDown, eval_time: 9m }
      - alertname: RaftClusterDown
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: "critical" }
            exp_annotations: { summary: "No node is responding." }
  - interval: 1m
    input_series:
      - { series: 'raft_link_silence_seconds{instance="a"}', values: 5x9 65+60x20 }
      - { series: 'raft_troubles{instance="a",kind="link"}', values: 1x30 }
      - { series: 'raft_troubles{instance="fenced",kind="link"}', values: 1x30 }
    alert_rule_test:
      - { alertname: RaftLinkStalled, eval_time: 9m }
      - alertname: RaftWarning
        eval_time: 9m
        exp_alerts:
          - exp_labels: { instance: "fenced", kind: "link", severity: "warning" }
            exp_annotations: { summary: "fenced warns of link. Run raft status." }
      - alertname: RaftLinkStalled
        eval_time: 12m
        exp_alerts:
          - exp_labels: { instance: "a", severity: "critical" }
            exp_annotations: { summary: "a receives nothing from the migration's source. Run raft status, and check raft follow." }
  - interval: 1m
    input_series:
      - { series: 'raft_witness_used_bytes{instance="a"}', values: 50x9 51x20 }
      - { series: 'raft_witness_limit_bytes{instance="a"}', values: 100x30 }
      - { series: 'etcd_server_is_leader{instance="a"}', values: 1x30 }
      - { series: 'raft_witness_used_bytes{instance="witness"}', values: 50x9 51x20 }
      - { series: 'raft_witness_limit_bytes{instance="witness"}', values: 100x30 }
      - { series: 'etcd_server_is_leader{instance="witness"}', values: 0x30 }
    alert_rule_test:
      - { alertname: RaftWitnessFillingUp, eval_time: 9m }
      - alertname: RaftWitnessFillingUp
        eval_time: 11m
        exp_alerts:
          - exp_labels: { instance: "a", severity: "critical" }
            exp_annotations: { summary: "The witness of a has used over half of its budget. Bring the missing data node back; raft status names it." }
  - interval: 1m
    input_series:
      - { series: 'raft_troubles{instance="a",kind="witness-filling"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="witness-full"}', values: 0x9 1x20 }
      - { series: 'raft_troubles{instance="a",kind="one-copy"}', values: 0x9 1x20 }
    alert_rule_test:
      - { alertname: RaftWitnessFull, eval_time: 9m }
      - { alertname: RaftOneCopy, eval_time: 9m }
      - alertname: RaftWitnessFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "witness-full", severity: "critical" }
            exp_annotations: { summary: "a refuses writes, because the witness's budget is used up. Run raft status." }
      - alertname: RaftOneCopy
        eval_time: 10m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "one-copy", severity: "critical" }
            exp_annotations: { summary: "a reports that writes have one copy less, so another failure may lose them. Run raft status." }
      - alertname: RaftWarning
        eval_time: 25m
        exp_alerts:
          - exp_labels: { instance: "a", kind: "witness-filling", severity: "warning" }
            exp_annotations: { summary: "a warns of witness-filling. Run raft status." }
  - interval: 1m
    input_series:
      - { series: 'raft_archive_reach_timestamp_seconds{instance="a"}', values: 0+60x20 stale }
      - { series: 'raft_archive_reach_timestamp_seconds{instance="standby"}', values: 0x90 }
      - { series: 'raft_archive_gaps_total{instance="a"}', values: 1x90 }
      - { series: 'raft_archive_failed_backups_total{instance="a"}', values: 0+1x9 }
    alert_rule_test:
      - { alertname: RaftArchiveBehind, eval_time: 20m }
      - { alertname: RaftArchiveGap, eval_time: 70m }
      - alertname: RaftArchiveBehind
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: "critical" }
            exp_annotations: { summary: "Recent writes are not archived. Check that raft archive is running, and read its log." }
      - alertname: RaftArchiveGap
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: "a", severity: "warning" }
            exp_annotations: { summary: "a has missed a part of the log. Run raft inspect on the archive." }
      - alertname: RaftArchiveBackupFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { instance: "a", severity: "warning" }
            exp_annotations: { summary: "The full backups of a keep failing. Read its log." }
  - interval: 1m
    input_series:
      - { series: 'up{job="raft-archive",instance="a"}', values: 1x9 0x30 }
      - { series: 'up{job="raft-archive",instance="standby"}', values: 0x40 }
    alert_rule_test:
      - { alertname: RaftArchiverDown, eval_time: 9m }
      - alertname: RaftArchiverDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: "raft-archive", severity: "critical" }
            exp_annotations: { summary: "No archiver of the job raft-archive is running. Read the log of raft archive." }
  - interval: 1m
    input_series:
      - { series: 'raft_standby_lag_seconds{instance="a",standby="d"}', values: 0x9 60+60x20 }
      - { series: 'raft_standby_lag_seconds{instance="a",standby="e"}', values: 0.1x30 }
    alert_rule_test:
      - { alertname: RaftStandbyBehind, eval_time: 11m }
      - alertname: RaftStandbyBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: { standby: "d", severity: "warning" }
            exp_annotations: { summary: "The standby d lacks recent writes, which a forced takeover would lose. Run raft status." }
  - interval: 5m
    input_series:
      - { series: 'raft_drill_success_timestamp_seconds{instance="a"}', values: 60x900 }
      - { series: 'raft_drill_success_timestamp_seconds{instance="b"}', values: 60x300 86400x599 }
    alert_rule_test:
      - { alertname: RaftDrillOverdue, eval_time: 71h }
      - alertname: RaftDrillOverdue
        eval_time: 73h
        exp_alerts:
          - exp_labels: { instance: "a", severity: "warning" }
            exp_annotations: { summary: "a knows of no good restore drill in three days. Run raft restore --drill on the backups." }
