# Proves that alerts fire when they should, and not before: promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - interval: 30s
    input_series:
      - series: 'psdb_raft_has_leader{node="w1", shard="3"}'
        values: "1 1 0 0 0 0"
      - series: 'psdb_raft_has_leader{node="w2", shard="3"}'
        values: "1 1 1 0 0 0"
      - series: 'psdb_disk_free_bytes{instance="w1"}'
        values: "50 50 5 5 5 5"
      - series: 'psdb_disk_size_bytes{instance="w1"}'
        values: "100 100 100 100 100 100"
    alert_rule_test:
      - eval_time: 1m30s
        alertname: PsdbNoLeader
        exp_alerts: []
      - eval_time: 2m
        alertname: PsdbNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, shard: "3" }
            exp_annotations:
              summary: "Shard 3 has no leader and takes no writes"
              action: "Start nodes until a majority of its replicas runs."
      - eval_time: 30s
        alertname: PsdbDiskNearlyFull
        exp_alerts: []
      - eval_time: 1m
        alertname: PsdbDiskNearlyFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: w1 }
            exp_annotations:
              summary: "5% of the disk of w1 is free"
              action: "Remove other files, enlarge the disk, delete documents, or drain the worker."
  - interval: 1m
    input_series:
      - series: 'psdb_last_backup_timestamp_seconds{node="m1"}'
        values: "3600x1800"
      - series: 'psdb_last_backup_timestamp_seconds{node="m2"}'
        values: "0x1800"
    alert_rule_test:
      - eval_time: 27h30m
        alertname: PsdbBackupOld
        exp_alerts: []
      - eval_time: 28h30m
        alertname: PsdbBackupOld
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "No backup of the last 26 hours is complete"
              action: "Read the log of the job that makes backups, or set one up."
