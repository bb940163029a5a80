# Alert rules for Prometheus. They expect one scrape job per cluster: see README.md.
groups:
  # These rules drop the label `instance`, so that an alert continues when another master leads.
  - name: meseta-jobs
    rules:
      - alert: MesetaServiceCrashing
        expr: max by (job, team, job_name) (max_over_time(meseta_job_failing[2m])) == 1
        labels:
          severity: critical
        annotations:
          summary: "The service {{ $labels.job_name }}@{{ $labels.team }} keeps crashing"
          description: "`meseta logs --previous {{ $labels.job_name }}@{{ $labels.team }}` shows its last output."

      - alert: MesetaServiceShortOfInstances
        expr: max by (job, team, job_name) (max_over_time(meseta_job_degraded[1m])) == 1
        labels:
          severity: warning
        annotations:
          summary: "The service {{ $labels.job_name }}@{{ $labels.team }} has too few ready instances"
          description: "`meseta status {{ $labels.job_name }}@{{ $labels.team }}` shows the reason."

      - alert: MesetaUpdateFailed
        expr: max by (job, team, job_name) (max_over_time(meseta_job_update_failed[1m])) == 1
        labels:
          severity: warning
        annotations:
          summary: "The last update of {{ $labels.job_name }}@{{ $labels.team }} has failed"
          description: "`meseta job events {{ $labels.job_name }}@{{ $labels.team }}` shows the reason. The alert ends with the next version."

      - alert: MesetaScheduledJobFailing
        expr: max by (job, team, job_name) (max_over_time(meseta_job_consecutive_failures[1m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "The last run of {{ $labels.job_name }}@{{ $labels.team }} has failed"
          description: "`meseta logs {{ $labels.job_name }}@{{ $labels.team }}` shows its output."

      - alert: MesetaJobsWaitLong
        expr: max by (job, team) (meseta_team_longest_wait_seconds) > 86400
        labels:
          severity: info
        annotations:
          summary: "A job of the team {{ $labels.team }} has waited for more than a day"
          description: "`meseta job queue` shows the waiting jobs, and `meseta job why JOB` the reason."

      - alert: MesetaIdleGpus
        expr: sum by (job, team, job_name) (meseta_job_busy_gpus) < 0.05 * sum by (job, team, job_name) (meseta_job_allocated_gpus)
        for: 2h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.job_name }}@{{ $labels.team }} hardly uses its GPUs"
          description: "Check whether the job hangs, or needs fewer GPUs."

      - alert: MesetaNotificationsFailing
        expr: max by (job, team) (meseta_team_failing_receivers) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Notifications of the team {{ $labels.team }} do not arrive"
          description: "`meseta team notify list` shows the errors."

      - alert: MesetaAgentsInQuarantine
        expr: max by (job) (meseta_quarantined_agents) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} agents are in quarantine"
          description: "`meseta host list` shows why their launches fail."

      - alert: MesetaHostsImpaired
        expr: max by (job, condition) (meseta_hosts_with_condition{condition=~"disconnected|unhealthy|overdue"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} hosts are {{ $labels.condition }}"
          description: "`meseta host list` shows the reasons."

      - alert: MesetaUpgradeUnfinished
        expr: max by (job) (meseta_hosts_with_condition{condition="other_release"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} hosts run another release than the masters, and get no tasks"
          description: "`meseta host list` names them."

      - alert: MesetaGpusOutOfService
        expr: max by (job) (meseta_hosts_with_condition{condition="degraded"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} hosts have GPUs that are out of service"
          description: "`meseta host list` shows the GPUs and their errors. After the repair, run `meseta host reactivate HOST`."

      - alert: MesetaLaunchOutage
        expr: max by (job) (meseta_jobs_in_outage) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} jobs wait because their launches fail on all hosts"
          description: "`meseta doctor` shows the error."

      - alert: MesetaJobMetricsIncomplete
        expr: meseta_sees_all_teams == 0 or labeled_metrics_missing == 1 or meseta_omitted_teams > 0 or meseta_team_omitted_jobs > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not report all jobs, so their alerts cannot fire"
          description: "Check that Prometheus's user has the privilege view_all, and see the limits in README.md."

  - name: meseta
    rules:
      - alert: MesetaNoLeader
        expr: max by (job) (master_elected) == 0 or absent(master_elected)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No master leads"
          description: "No tasks can start. Start a majority of the masters; `meseta cluster master list` shows them. If most are lost for good, use `meseta cluster master recover`."

      - alert: MesetaMasterMissing
        expr: count by (job) (master_elected) < max by (job) (registrar_log_ensemble_size)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A master does not respond"
          description: "The cluster tolerates one failure less. Start or replace the master."

      - alert: MesetaFrequentElections
        expr: max by (job) (increase(masters_leader_changes[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: "The leader changes often"
          description: "Check the network and the disks of the masters, or raise --election_timeout."

      - alert: MesetaSlowRegistry
        expr: registrar_state_store_ms_p99 > 500 and master_elected == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Writes to the registry are slow"
          description: "Check the disks of the masters."

      - alert: MesetaMasterOverloaded
        expr: master_event_queue_messages > 10000 and master_elected == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages wait for the leader"
          description: "Look for a framework that sends too many calls."

      - alert: MesetaAgentsUnreachable
        expr: master_slaves_unreachable > 0 and master_elected == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} agents are unreachable"
          description: "Repair their hosts, or remove them with `meseta host gone`."

      - alert: MesetaAgentNotRegistered
        expr: slave_registered == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The agent {{ $labels.instance }} is not registered"
          description: "Its log has the reason."

      - alert: MesetaFrameworkDisconnected
        expr: master_frameworks_disconnected > 0 and master_elected == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} frameworks are disconnected"
          description: "Their tasks are killed when their failover timeouts expire. Start their schedulers."

      - alert: MesetaTokenExpires
        expr: keys_expiring_tokens > 0 and master_elected == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A token expires soon, and has no successor"
          description: "'meseta doctor' names it. Give its user a new one."

      - alert: MesetaAuthorityExpires
        expr: keys_authority_expiry_timestamp_secs - time() < 30 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate authority expires within 30 days"
          description: "Replace it with 'meseta cluster keys rotate'."

      - alert: MesetaKeyRotationStuck
        expr: keys_rotation_in_progress == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A rotation of keys does not finish"
          description: "'meseta cluster keys status' shows what it waits for."

      - alert: MesetaTasksFailing
        expr: increase(master_tasks_failed[10m]) > 10 + increase(master_tasks_finished[10m])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More tasks fail than finish"
          description: "The web interface lists them at /#/tasks?state=failed."

      - alert: MesetaClusterFull
        expr: (master_cpus_percent > 0.95 or master_mem_percent > 0.95) and master_elected == 1
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "More than 95 % of the CPUs or the memory are allocated"
          description: "New tasks may have to wait. Add agents."

  - name: meseta-backups
    rules:
      - alert: MesetaBackupTooOld
        expr: backup_age_secs > 3 * backup_interval_secs and backup_interval_secs > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: "The log of that master has the reason."

      - alert: MesetaVolumeBackupTooOld
        expr: meseta_job_backup_age_seconds > 2 * meseta_job_backup_interval_seconds
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The volume {{ $labels.volume }} of {{ $labels.job_name }} has had no backup for {{ $value | humanizeDuration }}"
          description: "`meseta status` has the reason."

      - alert: MesetaRecoveryNotConfirmed
        expr: master_recovery_hold == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The cluster is on hold after a recovery, so jobs start no tasks"
          description: "Read `meseta cluster recovery status`, and run `meseta cluster recovery confirm`."

      - alert: MesetaBackupFailing
        expr: backup_healthy == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The master {{ $labels.instance }} cannot write or upload a complete backup"
          description: "Its log has the reason. For the leader, `meseta cluster backup status` shows it too."

      - alert: MesetaBackupKeyNotSaved
        expr: backup_key_saved == 0 and master_elected == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Only the masters have the key of the backups"
          description: "Run `meseta cluster backup key FILE`, and store the file outside the cluster."
