# Alerts on a Muster cluster, for Prometheus: name this file under rule_files.
groups:
  - name: muster
    rules:
      - alert: MusterNotReached
        expr: up{job="muster"} == 0 or absent(up{job="muster"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Muster's metrics can't be read
          description: "muster-web or the master does not answer. Run on a master candidate: gnt-cluster getmaster"
      - alert: MusterNodeSilent
        expr: muster_node_up == 0 unless muster_node_maintenance == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The master does not reach node {{ $labels.node }}"
          description: "Its guards are not asked and its instances can't be changed. Run: gnt-cluster verify"
      - alert: MusterInstanceDown
        expr: muster_instances{status=~"ERROR_.*"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} instances are in the state {{ $labels.status }}"
          description: "Run: gnt-instance list"
      - alert: MusterCopiesOutOfSync
        expr: muster_instances_degraded > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Disks of {{ $value }} instances have a copy that is not in sync"
          description: "Run: gnt-cluster verify"
      - alert: MusterJobBlocked
        expr: muster_jobs{state="blocked"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} jobs wait for a node that does not confirm the end of a call"
          description: "They hold their locks. Run: gnt-job list --active"
      - alert: MusterCandidateBehind
        expr: muster_copy_behind_entries > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The copy of the configuration on {{ $labels.node }} is {{ $value }} commits behind"
          description: "It could not take over. Is muster-masterd running there?"
      - alert: MusterCertificateExpires
        expr: muster_node_certificate_expiry_seconds < 14 * 86400 or muster_ca_expiry_seconds < 60 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate expires in {{ $value | humanizeDuration }}"
          description: "Run: gnt-cluster renew-certs, for the authority with --new-ca"
      - alert: MusterGuestIoError
        # A guest that the node resumes and that pauses again at once is one alert.
        expr: max_over_time(muster_guest_io_error[2m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Guest {{ $labels.guest }} on {{ $labels.node }} is paused by a disk problem: {{ $labels.cause }}"
          description: "It resumes when its storage has space or works again. Run: gnt-instance info {{ $labels.guest }}"
      - alert: MusterStorageNearlyFull
        expr: muster_node_disk_free_bytes / muster_node_disk_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The storage of node {{ $labels.node }} has {{ $value | humanizePercentage }} free"
          description: "Disks are sparse, and their guests pause when it is full. Run: gnt-node volumes -o +used"
      - alert: MusterGuestKeepsRestarting
        expr: muster_guest_restart_attempts >= 5
        labels: { severity: warning }
        annotations:
          summary: "Guest {{ $labels.guest }} has not stayed up after {{ $value }} restart attempts"
          description: "Run: gnt-instance info {{ $labels.guest }}"
      - alert: MusterWatcherPaused
        expr: muster_watcher_paused == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: Automatic restarts have been paused for 6 hours
          description: "Guests that crash stay down. Run: gnt-cluster watcher continue"
      - alert: MusterPostHooksDropped
        expr: increase(muster_node_hook_backlog_dropped_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} has missed post hooks that will not be redelivered"
          description: "Run: gnt-cluster verify"
      - alert: MusterNodeLost
        expr: muster_node_lost > 0
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is lost"
          description: "Run: gnt-cluster watcher info"
      - alert: MusterRecoveryPending
        expr: muster_guest_recovery_pending > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Guest {{ $labels.guest }} has been waiting for its recovery for 2 minutes"
          description: "Run: gnt-cluster watcher info"
      - alert: MusterGuestNotRecoverable
        expr: muster_guest_recoverable == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Guest {{ $labels.guest }} would not survive the loss of its host"
          description: "Run: gnt-instance info {{ $labels.guest }}"
      - alert: MusterGuestsFrozen
        expr: muster_node_guests_frozen > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} has frozen guests, which wait for a degrade permit"
          description: "Run: gnt-cluster verify"
      - alert: MusterRecoverySuspended
        expr: muster_recovery_suspended > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Automatic recovery is suspended"
          description: "Run: gnt-cluster verify"
      - alert: MusterRollStopped
        expr: muster_roll_stopped > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A roll has stopped before its end"
          description: "Run: gnt-cluster roll --status"
      - alert: MusterBackupFailed
        expr: muster_backup_failed > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The backup of {{ $labels.guest }} in schedule {{ $labels.schedule }} has failed"
          description: "Run: gnt-backup schedule status"
      - alert: MusterBackupMissed
        expr: muster_backup_missed > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The backup of {{ $labels.guest }} in schedule {{ $labels.schedule }} is overdue"
          description: "Run: gnt-backup schedule status"
      - alert: MusterBackupTaskFailed
        expr: muster_backup_task_failed > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.task }} task of {{ or $labels.guest $labels.remote }} has failed"
          description: "Run: gnt-backup status"
      - alert: MusterBackupTaskMissed
        expr: muster_backup_task_missed > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.task }} task of {{ or $labels.guest $labels.remote }} is overdue"
          description: "Run: gnt-backup status"
      - alert: MusterTaskDisabled
        expr: muster_task_disabled > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The task {{ $labels.task }} of a {{ $labels.daemon }} daemon is disabled"
          description: "Read the daemon's log, and run: gnt-cluster verify"
      - alert: MusterTaskStalled
        expr: muster_task_last_pass_age_seconds > 900
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The task {{ $labels.task }} of a {{ $labels.daemon }} daemon is stalled"
          description: "Read the daemon's log, and run: gnt-cluster verify"
      - alert: MusterNodeOverloaded
        expr: muster_node_overloaded > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} is overloaded"
          description: "Run: gnt-cluster verify"
      - alert: MusterGuestStarved
        expr: muster_guest_starved > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.guest }} is starved of CPU time on {{ $labels.node }}"
          description: "Run: gnt-cluster balance --load"
