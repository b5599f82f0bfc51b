# Made from cluster/prometheus/alerts.yaml by `make docs`. Edit the source, not this file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  groups:
    - name: quorate
      rules:
        # An unreachable node has no quorate_ready series, so it counts as 0.
        - alert: QuorateDown
          expr: max by (job) (quorate_ready or up{job="quorate"} * 0) == 0
          for: 1m
          labels: { severity: critical }
          annotations:
            summary: No node takes spans
            description: No node is ready. Either a majority of the nodes is gone, or the nodes cannot reach each other.

        - alert: QuorateNodeDown
          expr: up{job="quorate"} == 0
          for: 2m
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} does not answer
            description: The others go on, but a cluster of three cannot lose another node.

        - alert: QuorateNodeNotReady
          expr: quorate_ready == 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} runs, but takes no spans
            description: It has no leader, or it is still catching up with the others.

        - alert: QuorateNodeRestarts
          expr: changes(process_start_time_seconds{job="quorate"}[15m]) > 2
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} was restarted {{ $value }} times in 15 minutes
            description: The last lines of its log before each restart say why it stopped.

        - alert: QuorateLeaderChanges
          expr: max by (job) (changes(quorate_term[15m])) > 5
          labels: { severity: warning }
          annotations:
            summary: The leader changed {{ $value }} times in 15 minutes
            description: Writes wait at each change. The network between the nodes, a disk or a CPU is overloaded.

        - alert: QuorateDiskLow
          expr: quorate_disk_space_level > 0
          labels: { severity: critical }
          annotations:
            summary: The disk of the node at {{ $labels.instance }} is nearly full
            description: The node refuses spans. If this happens to a majority of the nodes, no node takes spans.

        - alert: QuorateDiskFillsUp
          expr: |
            predict_linear(quorate_disk_free_bytes[6h], 2 * 86400) < quorate_disk_low_mark_bytes
              and quorate_disk_free_bytes < 0.4 * quorate_disk_total_bytes
          for: 1h
          labels: { severity: warning }
          annotations:
            summary: The disk of the node at {{ $labels.instance }} will be full within two days
            description: The node will then refuse spans.

        - alert: QuorateArchiveLags
          expr: quorate_archive_lag_seconds > 1800
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The archive is {{ $value | humanizeDuration }} behind
            description: Nothing expires until it has caught up, so the disks fill. `quorate archive` says why, and when they will be full.

        - alert: QuorateArchiveFileFaulty
          expr: quorate_archive_faulty_files > 0
          for: 1m
          labels: { severity: warning }
          annotations:
            summary: '{{ $labels.instance }} has found {{ $value }} archive files that fail verification'
            description: Their traces cannot be read or deleted. `quorate archive` names the files. Restore them from a copy or from cold storage.

        - alert: QuorateArchiveVersionsRemain
          expr: quorate_archive_versions_remain == 1 and quorate_is_leader == 1
          labels: { severity: warning }
          annotations:
            summary: Expired archive files may remain in the bucket as old versions
            description: '`quorate archive` explains why. Allow s3:ListBucketVersions and s3:DeleteObjectVersion.'

        - alert: QuorateDiskSlow
          expr: histogram_quantile(0.99, rate(quorate_log_sync_duration_seconds_bucket[5m])) > 0.5
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: The disk of the node at {{ $labels.instance }} is slow
            description: One in a hundred synced writes of the log takes {{ $value | humanizeDuration }} or longer.

        - alert: QuorateMemberLags
          expr: quorate_member_lag_seconds > 60
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: Member {{ $labels.member }} is {{ $value | humanizeDuration }} behind the leader
            description: It does not count for a majority until it has caught up.

        - alert: QuorateSpansOnOneNode
          expr: quorate_uncopied_seconds > 60
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: Only the node at {{ $labels.instance }} has its spans of the last {{ $value | humanizeDuration }}
            description: In mode ap, a node acknowledges alone. If its disk is lost now, these spans are lost.

        - alert: QuorateLogDamaged
          expr: quorate_log_entries_damaged > 0
          for: 15m
          labels: { severity: critical }
          annotations:
            summary: The node at {{ $labels.instance }} cannot repair {{ $value }} damaged log entries
            description: No other node has sent it these entries. Traces that need them cannot be read on this node.

        - alert: QuorateDiskDamages
          expr: increase(quorate_scrub_findings_total[1d]) > 0 or increase(quorate_log_entries_repaired_total[1d]) > 0
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} found damaged data on its disk
            description: It repairs the data by itself. But a disk that damages data once often does it again.

        - alert: QuorateClockWrong
          expr: quorate_clock_alarm == 1
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: The clock of the node at {{ $labels.instance }} is wrong
            description: No spans expire by age while this node is the leader.

        - alert: QuorateExportsRefused
          expr: |
            sum by (job, code) (rate(quorate_otlp_requests_total{code!~"ok|partial"}[5m]))
              > on (job) group_left () 0.01 * sum by (job) (rate(quorate_otlp_requests_total[5m]))
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: More than 1 % of the exports are refused ({{ $labels.code }})
            description: Exporters send some of them again, and drop the others.

        - alert: QuorateSpansRejected
          expr: sum by (job, reason) (rate(quorate_otlp_spans_rejected_total[5m])) > 0
          for: 10m
          labels: { severity: warning }
          annotations:
            summary: Clients send spans that no node stores ({{ $labels.reason }})
            description: These spans are lost. The other spans of the same exports are stored.

        - alert: QuorateCertificateExpires
          expr: quorate_tls_certificate_not_after_timestamp_seconds - time() < 14 * 86400
          labels: { severity: warning }
          annotations:
            summary: A certificate of the node at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
            description: It is the certificate for {{ $labels.use }}. Nobody can open a new connection with it after that.

        - alert: QuorateFileRefused
          expr: increase(quorate_tls_reload_failures_total[1h]) > 0 or quorate_auth_file_refused == 1 or quorate_oidc_file_refused == 1
          labels: { severity: warning }
          annotations:
            summary: The node at {{ $labels.instance }} refuses a new file of --tls, --peer-tls, --auth or --oidc
            description: The files before it stay in force until the new ones are right.

        - alert: QuorateAuditFails
          expr: quorate_audit_failing == 1
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: The node at {{ $labels.instance }} cannot write the file of --audit
            description: Requests go on, and nothing records them once the memory for these lines is full.
