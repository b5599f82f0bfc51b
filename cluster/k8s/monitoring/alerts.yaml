# Generated from cluster/prometheus/alerts.yaml by `make docs`. Edit the source, not this file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  groups:
    - name: quorate
      rules:
        # An unreachable node has no quorate_ready series, so it counts as 0. A pod without an IP address has no
        # `up` series either.
        - alert: QuorateDown
          expr: |
            max by (job, namespace) (quorate_ready or max_over_time(up{job="quorate"}[1h]) * 0) == 0
              or absent_over_time(up{job="quorate"}[1h])
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: No node is accepting spans
            description: No node is ready. Either a majority of the nodes is down, or the nodes cannot reach each other.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratedown'

        - alert: QuorateNodeDown
          expr: up{job="quorate"} == 0
          for: 2m
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} is unreachable
            description: Prometheus cannot scrape this node. A three-node cluster keeps working, but cannot tolerate another failure.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratenodedown'

        # Replace 3 with the number of members. The Helm chart does so itself.
        - alert: QuoratePodMissing
          expr: count by (job, namespace) (up{job="quorate", pod!=""}) < 3
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: Only {{ $value }} of the members have a running pod
            description: The other pods are Pending or do not exist, so Prometheus does not scrape them.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratepodmissing'

        - alert: QuorateNodeNotReady
          expr: quorate_ready == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} is running but not accepting spans
            description: It has no leader, is still catching up, or has a stalled disk or link. Its /readyz has the reason.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratenodenotready'

        - alert: QuorateNodeRestarts
          expr: changes(process_start_time_seconds{job="quorate"}[15m]) > 2
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} was restarted {{ $value }} times in 15 minutes
            description: Check the end of its log before each restart for the cause.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratenoderestarts'

        - alert: QuorateLeaderChanges
          expr: max by (job, namespace) (changes(quorate_term[15m])) > 5
          labels: { severity: warning }
          annotations:
            summary: The leader changed {{ $value }} times in 15 minutes
            description: Writes stall during each election. Check for an overloaded network, disk or CPU.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quorateleaderchanges'

        - alert: QuorateDiskLow
          expr: quorate_disk_space_level > 0
          labels: { severity: critical }
          annotations:
            summary: The disk on {{ $labels.instance }} is nearly full
            description: The node is rejecting spans. If a majority of the nodes runs low on space, the whole cluster stops accepting spans.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratedisklow'

        - alert: QuorateDiskFillsUp
          expr: |
            predict_linear(quorate_disk_free_bytes[6h], 2 * 86400) < quorate_disk_low_mark_bytes
              and quorate_disk_free_bytes < 0.4 * quorate_disk_total_bytes
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: The disk on {{ $labels.instance }} will be full within two days
            description: At the current rate of growth, the node will start rejecting spans.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratediskfillsup'

        - alert: QuorateArchiveLags
          expr: quorate_archive_lag_seconds > 1800
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The archive is {{ $value | humanizeDuration }} behind
            description: Spans do not expire until they are archived, so disk usage keeps growing. Run `quorate archive` for the cause and the time until the disks are full.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratearchivelags'

        - alert: QuorateArchiveReadOnly
          expr: quorate_archive_read_only == 1 and quorate_is_leader == 1
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The cluster cannot change its archive
            description: The cluster was restored, recovered or started from an old copy of its disks. Nothing is archived or purged until it takes over the archive. Run `quorate archive` for the steps.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratearchivereadonly'

        - alert: QuorateArchiveFileFaulty
          expr: quorate_archive_faulty_files > 0
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: '{{ $labels.instance }} has found {{ $value }} archive files that fail verification'
            description: Their traces cannot be read or deleted. Run `quorate archive` to list the files. Restore them from a copy or from cold storage.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratearchivefilefaulty'

        - alert: QuorateArchiveVersionsRemain
          expr: quorate_archive_versions_remain == 1 and quorate_is_leader == 1
          labels: { severity: warning }
          annotations:
            summary: Expired archive files may remain in the bucket as old versions
            description: 'Run `quorate archive` for details, and grant s3:ListBucketVersions and s3:DeleteObjectVersion.'
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratearchiveversionsremain'

        - alert: QuorateArchiveRuleIneffective
          expr: quorate_archive_rule_ineffective == 1 and ignoring (rule) quorate_is_leader == 1
          for: 15m
          labels: { severity: warning }
          annotations:
            summary: 'The archive rule {{ $labels.rule }} keeps no traces'
            description: Its traces expire with the shortest period of --archive-keep. Run `quorate archive` for the reason.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratearchiveruleineffective'

        - alert: QuorateDiskSlow
          expr: histogram_quantile(0.99, rate(quorate_log_sync_duration_seconds_bucket[5m])) > 0.5
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The disk on {{ $labels.instance }} is slow
            description: The p99 latency of synced log writes is {{ $value | humanizeDuration }}.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratediskslow'

        - alert: QuorateMemberLags
          expr: quorate_member_lag_seconds > 60
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: Member {{ $labels.member }} is {{ $value | humanizeDuration }} behind the leader
            description: It cannot help commit new writes until it has caught up.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratememberlags'

        - alert: QuorateSpansOnOneNode
          expr: quorate_uncopied_seconds > 60
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: Spans on {{ $labels.instance }} have not been replicated for {{ $value | humanizeDuration }}
            description: In ap mode, a node acknowledges spans before replicating them. If its disk fails now, these spans will be lost.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratespansononenode'

        - alert: QuorateLogDamaged
          expr: quorate_log_entries_damaged > 0
          for: 15m
          labels: { severity: critical }
          annotations:
            summary: The node at {{ $labels.instance }} cannot repair {{ $value }} corrupt log entries
            description: No other node has supplied a valid copy. Traces stored in these entries cannot be read on this node.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratelogdamaged'

        - alert: QuorateDiskDamages
          expr: increase(quorate_scrub_findings_total[1d]) > 0 or increase(quorate_log_entries_repaired_total[1d]) > 0
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} found corrupt data on its disk
            description: The data is repaired automatically, but the disk may be failing.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratediskdamages'

        - alert: QuorateScrubBehind
          expr: increase(quorate_scrub_missed_entries_total[1h]) > 0 or quorate_scrub_lag_seconds > 30 * 86400 or quorate_archive_scrub_lag_seconds > 86400
          for: 2h
          labels: { severity: warning }
          annotations:
            summary: The scrub on the node at {{ $labels.instance }} is falling behind
            description: Corrupt log entries or missing archive files may go unnoticed.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratescrubbehind'

        - alert: QuoratePurgeStalled
          expr: quorate_purge_stalled_seconds > 3600
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} is not purging deleted traces
            description: The traces are hidden from reads, but remain on its disk. The purge has made no progress for an hour.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratepurgestalled'

        - alert: QuoratePackingFailed
          expr: quorate_packing_failed == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} cannot pack its spans
            description: No data is lost, but unpacked spans take more disk space and are slower to search.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratepackingfailed'

        - alert: QuorateClockWrong
          expr: quorate_clock_alarm == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: The clock on {{ $labels.instance }} is out of sync
            description: Age-based retention and archiving may be paused. Run `quorate cluster status` for details.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quorateclockwrong'

        - alert: QuoratePolicyConflict
          expr: quorate_policy_conflict == 1
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: The flags of {{ $labels.instance }} weaken the safety policy ({{ $labels.setting }})
            description: The node rejects the affected requests until its flags are corrected or the change is confirmed.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratepolicyconflict'

        - alert: QuorateExportsRefused
          expr: |
            sum by (job, namespace, code) (rate(quorate_otlp_requests_total{code!~"ok|partial"}[5m]))
              > on (job, namespace) group_left () 0.01 * sum by (job, namespace) (rate(quorate_otlp_requests_total[5m]))
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: More than 1% of exports are being rejected ({{ $labels.code }})
            description: Exporters retry after transient errors, and drop the spans otherwise.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quorateexportsrefused'

        - alert: QuorateSpansRejected
          expr: sum by (job, namespace, reason) (rate(quorate_otlp_spans_rejected_total[5m])) > 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: Spans are being rejected ({{ $labels.reason }})
            description: These spans are lost. The other spans in the same exports are stored.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratespansrejected'

        - alert: QuorateAlertRuleLags
          expr: max by (job, namespace, rule) (quorate_alert_rule_lag_seconds) > 120
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: The alert rule {{ $labels.rule }} is {{ $value | humanizeDuration }} behind
            description: Its alerts are late, and will be missed if retention overtakes it.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratealertrulelags'

        - alert: QuorateAlertRuleFails
          expr: max by (job, namespace, rule) (quorate_alert_rule_failing) == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: The alert rule {{ $labels.rule }} cannot be evaluated
            description: Its alerts neither fire nor resolve.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratealertrulefails'

        - alert: QuorateAlertRuleGap
          expr: time() - max by (job, namespace, rule) (quorate_alert_rule_gap_timestamp_seconds > 0) < 3600
          labels: { severity: critical }
          annotations:
            summary: The alert rule {{ $labels.rule }} has skipped spans
            description: They expired before they were evaluated, so alerts may have been missed.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratealertrulegap'

        - alert: QuorateAlertDeliveryFails
          expr: quorate_alert_delivery_failing > 0 or increase(quorate_alert_webhook_losses_total[1h]) > 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: The node at {{ $labels.instance }} cannot deliver alerts
            description: Delivery is retried, but webhook events are lost once they expire.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratealertdeliveryfails'

        - alert: QuorateAlertFileRefused
          expr: quorate_alert_rules_file_refused == 1 or quorate_alertmanager_file_refused == 1 or quorate_alert_webhook_file_refused == 1
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} failed to reload an --alert-rules, --alertmanager or --alert-webhook file
            description: The previous version stays in effect, but the node cannot restart until the file is fixed.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratealertfilerefused'

        - alert: QuorateCertificateExpires
          expr: quorate_tls_certificate_not_after_timestamp_seconds - time() < 14 * 86400
          labels: { severity: warning }
          annotations:
            summary: A certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
            description: This certificate is used for {{ $labels.use }}. New connections will fail once it expires.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratecertificateexpires'

        - alert: QuorateFileRefused
          expr: increase(quorate_tls_reload_failures_total[1h]) > 0 or quorate_auth_file_refused == 1 or quorate_oidc_file_refused == 1
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} failed to reload a --tls, --peer-tls, --auth or --oidc file
            description: The previous configuration stays in effect until the file is fixed.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratefilerefused'

        - alert: QuorateAuditFails
          expr: quorate_audit_failing == 1
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: The node at {{ $labels.instance }} cannot write to the audit log
            description: Requests are still served, but audit records are dropped once the in-memory buffer is full.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quorateauditfails'

        # The job that scrapes `quorate backup --metrics` must be called `quorate-backup`.
        - alert: QuorateBackupStale
          expr: |
            time() - quorate_backup_last_copy_timestamp_seconds > 2 * quorate_backup_interval_seconds + 180
              or up{job="quorate-backup"} == 0
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: The backup is out of date
            description: The backup process is down, or cannot reach the cluster or the bucket. Recent spans would be lost with the site.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratebackupstale'

        - alert: QuorateBackupGap
          expr: quorate_backup_gap == 1
          for: 2m
          labels: { severity: critical }
          annotations:
            summary: The backup written by {{ $labels.instance }} has a gap
            description: The cluster's log does not continue the backup, or a file is missing from it.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratebackupgap'

        - alert: QuorateBackupIncomplete
          expr: |
            quorate_backup_pending_deletions > 0
              or quorate_backup_last_copy_timestamp_seconds > quorate_backup_last_success_timestamp_seconds
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: Deleted traces or pruned files remain in the backup written by {{ $labels.instance }}
            description: Purging or pruning has not finished for an hour.
            runbook_url: '{{ or $externalLabels.manual_url "http://localhost:4318/ui/docs" }}/operations.html#quoratebackupincomplete'
