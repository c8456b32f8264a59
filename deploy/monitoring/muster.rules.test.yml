# Unit tests of the alerts on guests and storage: promtool test rules muster.rules.test.yml
rule_files: [muster.rules.yml]
evaluation_interval: 1m
tests:
  - name: a guest that resumes for a moment keeps its alert
    interval: 1m
    input_series:
      - { series: 'muster_guest_io_error{guest="web1",node="node1",cause="no_space"}', values: 0 0 1 0 1 0 0 0 0 }
      - { series: 'muster_guest_io_error{guest="web1",node="node1",cause="io_error"}', values: 0x8 }
    alert_rule_test:
      - { alertname: MusterGuestIoError, eval_time: 1m, exp_alerts: [] }
      - alertname: MusterGuestIoError
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, guest: web1, node: node1, cause: no_space }
            exp_annotations:
              summary: "Guest web1 on node1 is paused by a disk problem: no_space"
              description: "It resumes when its storage has space or works again. Run: gnt-instance info web1"
      - { alertname: MusterGuestIoError, eval_time: 8m, exp_alerts: [] }

  - name: only storage with less than a tenth free is nearly full
    interval: 1m
    input_series:
      - { series: 'muster_node_disk_bytes{node="full"}', values: 100x10 }
      - { series: 'muster_node_disk_free_bytes{node="full"}', values: 5x10 }
      - { series: 'muster_node_disk_bytes{node="roomy"}', values: 100x10 }
      - { series: 'muster_node_disk_free_bytes{node="roomy"}', values: 11x10 }
      - { series: 'muster_node_disk_bytes{node="hooks-only"}', values: 0x10 }
      - { series: 'muster_node_disk_free_bytes{node="hooks-only"}', values: 0x10 }
    alert_rule_test:
      - alertname: MusterStorageNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, node: full }
            exp_annotations:
              summary: The storage of node full has 5% free
              description: "Disks are sparse, and their guests pause when it is full. Run: gnt-node volumes -o +used"

  - name: the fifth restart attempt alerts
    interval: 1m
    input_series:
      - { series: 'muster_guest_restart_attempts{guest="web1",node="node1"}', values: 4 5 }
    alert_rule_test:
      - { alertname: MusterGuestKeepsRestarting, eval_time: 0m, exp_alerts: [] }
      - alertname: MusterGuestKeepsRestarting
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, guest: web1, node: node1 }
            exp_annotations:
              summary: Guest web1 has not stayed up after 5 restart attempts
              description: "Run: gnt-instance info web1"

  - name: a pause of the watcher alerts only when it is long
    interval: 1m
    input_series:
      - { series: muster_watcher_paused, values: 1x370 }
    alert_rule_test:
      - { alertname: MusterWatcherPaused, eval_time: 5h, exp_alerts: [] }
      - alertname: MusterWatcherPaused
        eval_time: 6h5m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Automatic restarts have been paused for 6 hours
              description: "Guests that crash stay down. Run: gnt-cluster watcher continue"

  - name: a dropped post hook run alerts for an hour
    interval: 1m
    input_series:
      - { series: 'muster_node_hook_backlog_dropped_total{node="node3"}', values: 0x5 1x70 }
    alert_rule_test:
      - { alertname: MusterPostHooksDropped, eval_time: 5m, exp_alerts: [] }
      - alertname: MusterPostHooksDropped
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, node: node3 }
            exp_annotations:
              summary: Node node3 has missed post hooks that will not be redelivered
              description: "Run: gnt-cluster verify"
      - { alertname: MusterPostHooksDropped, eval_time: 70m, exp_alerts: [] }

  - name: MusterNodeLost fires at once
    interval: 1m
    input_series:
      - { series: 'muster_node_lost{node="node2"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterNodeLost, eval_time: 4m, exp_alerts: [] }
      - alertname: MusterNodeLost
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, node: node2 }
            exp_annotations:
              summary: "Node node2 is lost"
              description: "Run: gnt-cluster watcher info"

  - name: MusterRecoveryPending fires after 2 min
    interval: 1m
    input_series:
      - { series: 'muster_guest_recovery_pending{guest="web1"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterRecoveryPending, eval_time: 6m, exp_alerts: [] }
      - alertname: MusterRecoveryPending
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: critical, guest: web1 }
            exp_annotations:
              summary: "Guest web1 has been waiting for its recovery for 2 minutes"
              description: "Run: gnt-cluster watcher info"

  - name: MusterGuestNotRecoverable fires after 30 min
    interval: 1m
    input_series:
      - { series: 'muster_guest_recoverable{guest="web1"}', values: 1x4 0x40 }
    alert_rule_test:
      - { alertname: MusterGuestNotRecoverable, eval_time: 34m, exp_alerts: [] }
      - alertname: MusterGuestNotRecoverable
        eval_time: 36m
        exp_alerts:
          - exp_labels: { severity: warning, guest: web1 }
            exp_annotations:
              summary: "Guest web1 would not survive the loss of its host"
              description: "Run: gnt-instance info web1"

  - name: MusterGuestsFrozen fires after 1 min
    interval: 1m
    input_series:
      - { series: 'muster_node_guests_frozen{node="node2"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterGuestsFrozen, eval_time: 5m, exp_alerts: [] }
      - alertname: MusterGuestsFrozen
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, node: node2 }
            exp_annotations:
              summary: "Node node2 has frozen guests, which wait for a degrade permit"
              description: "Run: gnt-cluster verify"

  - name: MusterRecoverySuspended fires after 15 min
    interval: 1m
    input_series:
      - { series: 'muster_recovery_suspended', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterRecoverySuspended, eval_time: 19m, exp_alerts: [] }
      - alertname: MusterRecoverySuspended
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Automatic recovery is suspended"
              description: "Run: gnt-cluster verify"

  - name: MusterRollStopped fires after 5 min
    interval: 1m
    input_series:
      - { series: 'muster_roll_stopped', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterRollStopped, eval_time: 9m, exp_alerts: [] }
      - alertname: MusterRollStopped
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A roll has stopped before its end"
              description: "Run: gnt-cluster roll --status"

  - name: MusterBackupFailed fires after 15 min
    interval: 1m
    input_series:
      - { series: 'muster_backup_failed{guest="web1", schedule="nightly"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterBackupFailed, eval_time: 19m, exp_alerts: [] }
      - alertname: MusterBackupFailed
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, guest: web1, schedule: nightly }
            exp_annotations:
              summary: "The backup of web1 in schedule nightly has failed"
              description: "Run: gnt-backup schedule status"

  - name: MusterBackupMissed fires after 15 min
    interval: 1m
    input_series:
      - { series: 'muster_backup_missed{guest="web1", schedule="nightly"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterBackupMissed, eval_time: 19m, exp_alerts: [] }
      - alertname: MusterBackupMissed
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, guest: web1, schedule: nightly }
            exp_annotations:
              summary: "The backup of web1 in schedule nightly is overdue"
              description: "Run: gnt-backup schedule status"

  - name: MusterBackupTaskFailed fires after 15 min
    interval: 1m
    input_series:
      - { series: 'muster_backup_task_failed{task="upload", guest="web1", remote="vault"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterBackupTaskFailed, eval_time: 19m, exp_alerts: [] }
      - alertname: MusterBackupTaskFailed
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, task: upload, guest: web1, remote: vault }
            exp_annotations:
              summary: "The upload task of web1 has failed"
              description: "Run: gnt-backup status"

  - name: MusterBackupTaskMissed fires after 15 min
    interval: 1m
    input_series:
      - { series: 'muster_backup_task_missed{task="prune", remote="vault"}', values: 0x4 1x40 }
    alert_rule_test:
      - { alertname: MusterBackupTaskMissed, eval_time: 19m, exp_alerts: [] }
      - alertname: MusterBackupTaskMissed
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: warning, task: prune, remote: vault }
            exp_annotations:
              summary: "The prune task of vault is overdue"
              description: "Run: gnt-backup status"

  - name: MusterTaskDisabled fires for a disabled task
    interval: 1m
    input_series:
      - series: 'muster_task_disabled{daemon="master", node="node1", task="recovery"}'
        values: 0x4 1x10
    alert_rule_test:
      - { alertname: MusterTaskDisabled, eval_time: 4m, exp_alerts: [] }
      - alertname: MusterTaskDisabled
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, daemon: master, node: node1, task: recovery }
            exp_annotations:
              summary: "The task recovery of a master daemon is disabled"
              description: "Read the daemon's log, and run: gnt-cluster verify"

  - name: MusterTaskStalled fires for a stalled task
    interval: 1m
    input_series:
      - series: 'muster_task_last_pass_age_seconds{daemon="master", node="node1", task="recovery"}'
        values: 0+60x30
    alert_rule_test:
      - { alertname: MusterTaskStalled, eval_time: 15m, exp_alerts: [] }
      - alertname: MusterTaskStalled
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning, daemon: master, node: node1, task: recovery }
            exp_annotations:
              summary: "The task recovery of a master daemon is stalled"
              description: "Read the daemon's log, and run: gnt-cluster verify"

  - name: MusterNodeOverloaded follows the master's verdict
    interval: 1m
    input_series:
      - series: 'muster_node_overloaded{node="node1"}'
        values: 0x4 1x10
    alert_rule_test:
      - { alertname: MusterNodeOverloaded, eval_time: 4m, exp_alerts: [] }
      - alertname: MusterNodeOverloaded
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, node: node1 }
            exp_annotations:
              summary: "Node node1 is overloaded"
              description: "Run: gnt-cluster verify"

  - name: MusterGuestStarved follows the master's verdict
    interval: 1m
    input_series:
      - series: 'muster_guest_starved{guest="web1", node="node1"}'
        values: 0x4 1x10
    alert_rule_test:
      - { alertname: MusterGuestStarved, eval_time: 4m, exp_alerts: [] }
      - alertname: MusterGuestStarved
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, guest: web1, node: node1 }
            exp_annotations:
              summary: "web1 is starved of CPU time on node1"
              description: "Run: gnt-cluster balance --load"
