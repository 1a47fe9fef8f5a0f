# Alert rules for Prometheus, or for `seriatim rules load`. They take each scrape job for one cluster, and expect a daily backup.
groups:
  - name: seriatim
    rules:
      - alert: SeriatimProcessDown
        expr: up{job="seriatim"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: "Start it, or check its log."

      - alert: SeriatimNoLeader
        expr: sum by (job) (seriatim_leader) < 1 or absent(seriatim_leader)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No coordinator leads, so no client is served."
          description: "`seriatim status` names the missing members."

      - alert: SeriatimMemberUnreachable
        expr: min by (job, member) (seriatim_member_up) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} cannot be reached by another member."
          description: "Start it, or check the network."

      - alert: SeriatimNodeDown
        expr: min by (job, node) (seriatim_node_up) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Data node {{ $labels.node }} is down."
          description: "`seriatim status` gives the reason."

      - alert: SeriatimChunksUnavailable
        expr: max by (job) (seriatim_chunks_unavailable) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} chunks cannot be read."
          description: "Bring their data nodes back."

      - alert: SeriatimChunksDiverged
        expr: max by (job) (seriatim_chunks_diverged) > 0
        labels: { severity: critical }
        annotations:
          summary: "The replicas of {{ $value }} chunks differ."
          description: "Run verify_replicas(), and report the bug."

      - alert: SeriatimTieredChunksDamaged
        expr: max by (job) (seriatim_tier_chunks_damaged) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} tiered chunks have a missing or damaged object."
          description: "Restore the tables that `seriatim status` names."

      - alert: SeriatimTierStalled
        expr: max by (job) (seriatim_tier_chunks_failing + seriatim_tier_unknown_claims) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Chunks cannot move, or objects cannot be deleted."
          description: "`seriatim status` says why."

      - alert: SeriatimChunksUnderReplicated
        expr: max by (job) (seriatim_chunks_under_replicated) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} chunks have too few replicas."
          description: "See seriatim_information.replicas."

      - alert: SeriatimReplicaBehind
        expr: max by (job) (seriatim_replica_behind_seconds) > 600
        labels: { severity: warning }
        annotations:
          summary: "A replica has been behind for {{ $value | humanizeDuration }}."
          description: "See last_error in seriatim_information.replicas."

      - alert: SeriatimDiskFailing
        expr: min by (job, node) (seriatim_node_disk_healthy) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.node }} is slow or takes no writes."
          description: "`seriatim status` gives the reason."

      - alert: SeriatimDiskLow
        expr: min by (job, node) (seriatim_node_disk_free_bytes / seriatim_node_disk_bytes) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.node }} has {{ $value | humanizePercentage }} free."
          description: "Drop old chunks, enlarge the disk, or add a data node."

      - alert: SeriatimDiskFull
        expr: min by (job, node) (seriatim_node_disk_free_bytes / seriatim_node_disk_bytes) < 0.02
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.node }} has {{ $value | humanizePercentage }} free."
          description: "Drop old chunks, enlarge the disk, or add a data node."

      - alert: SeriatimWriteMemoryFull
        expr: max by (job, node) (seriatim_node_write_memory_bytes / seriatim_node_write_memory_limit_bytes) > 0.85
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The write memory of {{ $labels.node }} stays full."
          description: "Raise --memory, or use a faster disk."

      - alert: SeriatimLogLarge
        expr: max by (job, node) (seriatim_node_log_bytes / seriatim_node_disk_bytes) > 0.1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The log of {{ $labels.node }} takes {{ $value | humanizePercentage }} of its disk."
          description: "Look for an old transaction in seriatim_information.transactions."

      - alert: SeriatimOldTransaction
        expr: max by (job) (seriatim_oldest_transaction_seconds) > 3600
        labels: { severity: warning }
        annotations:
          summary: "A transaction has been open for {{ $value | humanizeDuration }}."
          description: "`seriatim status` gives its pid."

      - alert: SeriatimSlotBehind
        expr: max by (job, slot) (seriatim_slot_lag_seconds) > 3600
        labels: { severity: warning }
        annotations:
          summary: "Replication slot {{ $labels.slot }} is {{ $value | humanizeDuration }} behind."
          description: "Check its client, or drop the slot if it is forgotten."

      - alert: SeriatimSlotLost
        expr: max by (job, slot) (seriatim_slot_lost) == 1
        labels: { severity: warning }
        annotations:
          summary: "Replication slot {{ $labels.slot }} is lost."
          description: "`seriatim status` says why. Its client has to copy the tables again."

      - alert: SeriatimJobFailing
        expr: max by (job) (seriatim_jobs_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last run of {{ $value }} jobs failed."
          description: "See timescaledb_information.job_errors."

      - alert: SeriatimJobOverdue
        expr: max by (job) (seriatim_jobs_overdue) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} jobs are overdue."
          description: "`seriatim status` says what they wait for."

      - alert: SeriatimRuleFailing
        expr: max by (job) (seriatim_rules_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last evaluation of {{ $value }} rules failed."
          description: "`seriatim status` names them."

      - alert: SeriatimAlertmanagerFailing
        expr: max by (job) (seriatim_alertmanagers_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} Alertmanagers have not taken alerts."
          description: "`seriatim status` names them and the cause."

      - alert: SeriatimBackupOld
        expr: max by (job) (seriatim_backup_age_seconds) > 26 * 3600
        labels: { severity: warning }
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old."
          description: "Run `seriatim backup`, and check what should have run it."

      - alert: SeriatimNoBackup
        expr: max by (job) (seriatim_leader) == 1 unless on (job) seriatim_backup_age_seconds
        for: 26h
        labels: { severity: warning }
        annotations:
          summary: "The cluster has never been backed up."
          description: "Run `seriatim backup`."

      - alert: SeriatimClocksDiffer
        expr: max by (job) (abs(seriatim_member_clock_offset_seconds)) > 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of two members differ by {{ $value | humanizeDuration }}."
          description: "Run NTP on all machines."

      - alert: SeriatimVersionsDiffer
        expr: count by (job) (count by (job, version) (seriatim_build_info)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The processes have different versions."
          description: "Run the same version everywhere."

      - alert: SeriatimStatementsFailing
        expr: sum by (job, class) (rate(seriatim_errors_total{class=~"53|XX"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Statements fail with errors of class {{ $labels.class }}."
          description: "Class 53 is a lack of memory or disk. Class XX is a damaged file or a bug."
