# One test for each alert: promtool test rules cluster/prometheus/alerts.test.yaml
# Each test injects one fault. Nothing fires at the first evaluation time, and only the tested alert fires at the second.
# A test needs a healthy node (`*up` and `*ready`), or else QuorateDown fires too.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: QuorateDown
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", instance="n1"}', values: '1x20' }
      - { series: 'up{job="quorate", instance="n2"}', values: '1x9 0x10' }
      - { series: 'quorate_ready{job="quorate", instance="n1"}', values: '1x9 0x10' }
      - { series: 'quorate_ready{job="quorate", instance="n2"}', values: '1x9 stale' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - labels: ALERTS{alertname="QuorateDown", alertstate="firing", severity="critical", job="quorate"}
            value: 1

  - name: QuorateNodeDown
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", instance="n1"}', values: '1x9 0x10' }
      - { series: 'up{job="quorate", instance="n2"}', values: '1x20' }
      - { series: 'up{job="other", instance="n3"}', values: '0x20' }
      - { series: 'quorate_ready{job="quorate", instance="n2"}', values: '1x20' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: ALERTS{alertname="QuorateNodeDown", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: all pods in one of two namespaces are Pending
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", namespace="production"}', values: '1x9 stale' }
      - { series: 'up{job="quorate", namespace="staging"}', values: '1x20' }
      - { series: 'quorate_ready{job="quorate", namespace="production"}', values: '1x9 stale' }
      - { series: 'quorate_ready{job="quorate", namespace="staging"}', values: '1x20' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{ labels: '{alertname="QuorateDown", namespace="production"}', value: 1 }]

  - name: QuoratePodMissing
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", pod="quorate-0"}', values: '1x20' }
      - { series: 'up{job="quorate", pod="quorate-1"}', values: '1x20' }
      - { series: 'up{job="quorate", pod="quorate-2"}', values: '1x9 stale' }
      - { series: 'quorate_ready{job="quorate", pod="quorate-0"}', values: '1x20' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuoratePodMissing", alertstate="firing", severity="warning", job="quorate"}
            value: 1

  - name: QuorateNodeNotReady
    interval: 1m
    input_series:
      - &up { series: 'up{job="quorate", instance="healthy"}', values: '1x3000' }
      - &ready { series: 'quorate_ready{job="quorate", instance="healthy"}', values: '1x3000' }
      - { series: 'quorate_ready{job="quorate", instance="n1"}', values: '1x9 0x20' }
      - { series: 'quorate_ready{job="quorate", instance="n2"}', values: '1x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 19m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="QuorateNodeNotReady", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateNodeRestarts
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'process_start_time_seconds{job="quorate", instance="n1"}', values: '100x9 700 760 820x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: ALERTS{alertname="QuorateNodeRestarts", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateLeaderChanges
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_term{job="quorate", instance="n1"}', values: '3x9 4 5 6 7 8 9 9x9' }
      - { series: 'quorate_term{job="quorate", instance="n2"}', values: '3x9 4 5 6 6 6 9 9x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateLeaderChanges", alertstate="firing", severity="warning", job="quorate"}
            value: 1

  - name: QuorateDiskLow
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_disk_space_level{job="quorate", instance="n1"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="QuorateDiskLow", alertstate="firing", severity="critical", job="quorate", instance="n1"}
            value: 1

  - name: QuorateDiskFillsUp
    interval: 1m
    input_series:
      - *up
      - *ready
      - {
          series: 'quorate_disk_free_bytes{job="quorate", instance="n1"}',
          values: '100000000000x360 99999000000-40000000x360',
        }
      - { series: 'quorate_disk_low_mark_bytes{job="quorate", instance="n1"}', values: '2000000000x720' }
      - { series: 'quorate_disk_total_bytes{job="quorate", instance="n1"}', values: '300000000000x720' }
      - { series: 'quorate_disk_free_bytes{job="quorate", instance="n2"}', values: '100000000000-1000000x720' }
      - { series: 'quorate_disk_low_mark_bytes{job="quorate", instance="n2"}', values: '2000000000x720' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 6h }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12h
        exp_samples:
          - labels: ALERTS{alertname="QuorateDiskFillsUp", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateArchiveLags
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_archive_lag_seconds{job="quorate", instance="n1"}', values: '0+60x50' }
      - { series: 'quorate_archive_lag_seconds{job="quorate", instance="n2"}', values: '0x50' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 40m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 41m
        exp_samples:
          - labels: ALERTS{alertname="QuorateArchiveLags", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateArchiveReadOnly
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_archive_read_only{job="quorate", instance="n1"}', values: '1x11' }
      - { series: 'quorate_is_leader{job="quorate", instance="n1"}', values: '1x11' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing", alertname="QuorateArchiveReadOnly"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing", alertname="QuorateArchiveReadOnly"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="QuorateArchiveReadOnly", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateArchiveFileFaulty
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_archive_faulty_files{job="quorate", instance="n1"}', values: '0x4 2x4 0x4' }
      - { series: 'quorate_archive_faulty_files{job="quorate", instance="n2"}', values: '0x14' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 5m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: ALERTS{alertname="QuorateArchiveFileFaulty", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m }

  - name: QuorateArchiveVersionsRemain
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_archive_versions_remain{job="quorate", instance="n1"}', values: '0x4 1x4' }
      - { series: 'quorate_archive_versions_remain{job="quorate", instance="n2"}', values: '1x9' }
      - { series: 'quorate_is_leader{job="quorate", instance="n1"}', values: '1x9' }
      - { series: 'quorate_is_leader{job="quorate", instance="n2"}', values: '0x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 4m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="QuorateArchiveVersionsRemain", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateArchiveRuleIneffective
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_archive_rule_ineffective{job="quorate", instance="n1", rule="a/paid"}', values: '1x20' }
      - { series: 'quorate_archive_rule_ineffective{job="quorate", instance="n1", rule="a/error"}', values: '0x20' }
      - { series: 'quorate_archive_rule_ineffective{job="quorate", instance="n2", rule="a/paid"}', values: '1x20' }
      - { series: 'quorate_is_leader{job="quorate", instance="n1"}', values: '1x20' }
      - { series: 'quorate_is_leader{job="quorate", instance="n2"}', values: '0x20' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateArchiveRuleIneffective", alertstate="firing", severity="warning", job="quorate", instance="n1", rule="a/paid"}
            value: 1

  - name: QuorateDiskSlow
    interval: 1m
    input_series:
      - *up
      - *ready
      - {
          series: 'quorate_log_sync_duration_seconds_bucket{job="quorate", instance="n1", le="0.5"}',
          values: '0+100x40',
        }
      - {
          series: 'quorate_log_sync_duration_seconds_bucket{job="quorate", instance="n1", le="1"}',
          values: '0+100x9 1010+110x30',
        }
      - {
          series: 'quorate_log_sync_duration_seconds_bucket{job="quorate", instance="n1", le="+Inf"}',
          values: '0+100x9 1010+110x30',
        }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 19m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="QuorateDiskSlow", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateMemberLags
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_member_lag_seconds{job="quorate", instance="n1", member="n3"}', values: '0x9 100+60x20' }
      - { series: 'quorate_member_lag_seconds{job="quorate", instance="n1", member="n2"}', values: '0x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 19m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="QuorateMemberLags", alertstate="firing", severity="warning", job="quorate", instance="n1", member="n3"}
            value: 1

  - name: QuorateSpansOnOneNode
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_uncopied_seconds{job="quorate", instance="n1"}', values: '2x9 62+60x20' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateSpansOnOneNode", alertstate="firing", severity="critical", job="quorate", instance="n1"}
            value: 1

  - name: QuorateLogDamaged
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_log_entries_damaged{job="quorate", instance="n1"}', values: '0x4 2 0x4 1x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 25m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 26m
        exp_samples:
          - labels: ALERTS{alertname="QuorateLogDamaged", alertstate="firing", severity="critical", job="quorate", instance="n1"}
            value: 1

  - name: QuorateDiskDamages
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_scrub_findings_total{job="quorate", instance="n1"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="QuorateDiskDamages", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateScrubBehind
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_scrub_missed_entries_total{job="quorate", instance="n1"}', values: '0+100x130' }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="QuorateScrubBehind", alertstate="firing"}', eval_time: 119m }
      - expr: ALERTS{alertname="QuorateScrubBehind", alertstate="firing"}
        eval_time: 125m
        exp_samples:
          - labels: ALERTS{alertname="QuorateScrubBehind", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuoratePurgeStalled
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_purge_stalled_seconds{job="quorate", instance="n1"}', values: '0+60x70 0x5' }
    promql_expr_test:
      - { expr: 'ALERTS{alertname="QuoratePurgeStalled", alertstate="firing"}', eval_time: 59m }
      - expr: ALERTS{alertname="QuoratePurgeStalled", alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: ALERTS{alertname="QuoratePurgeStalled", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1
      - { expr: 'ALERTS{alertname="QuoratePurgeStalled", alertstate="firing"}', eval_time: 73m }

  - name: QuoratePackingFailed
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_packing_failed{job="quorate", instance="n1"}', values: '0x4 1 0x3 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuoratePackingFailed", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateClockWrong
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_clock_alarm{job="quorate", instance="n1"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateClockWrong", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuoratePolicyConflict
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_policy_conflict{job="quorate", instance="n1", setting="auth"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 10m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - labels: ALERTS{alertname="QuoratePolicyConflict", alertstate="firing", severity="critical", job="quorate", instance="n1", setting="auth"}
            value: 1

  - name: QuorateExportsRefused
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_otlp_requests_total{job="quorate", instance="n1", code="ok"}', values: '0+600x40' }
      - {
          series: 'quorate_otlp_requests_total{job="quorate", instance="n1", code="overloaded"}',
          values: '0+1x9 9+60x30',
        }
      - { series: 'quorate_otlp_requests_total{job="quorate", instance="n1", code="bad-request"}', values: '0+1x40' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 18m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: ALERTS{alertname="QuorateExportsRefused", alertstate="firing", severity="warning", job="quorate", code="overloaded"}
            value: 1

  - name: QuorateSpansRejected
    interval: 1m
    input_series:
      - *up
      - *ready
      - {
          series: 'quorate_otlp_spans_rejected_total{job="quorate", instance="n1", reason="trace-id"}',
          values: '0x9 1+5x20',
        }
      - { series: 'quorate_otlp_spans_rejected_total{job="quorate", instance="n1", reason="depth"}', values: '7x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 18m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="QuorateSpansRejected", alertstate="firing", severity="warning", job="quorate", reason="trace-id"}
            value: 1

  - name: QuorateAlertRuleLags
    interval: 1m
    input_series:
      - *up
      - *ready
      - {
          series: 'quorate_alert_rule_lag_seconds{job="quorate", instance="n1", rule="default/A"}',
          values: '0x9 300x9',
        }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateAlertRuleLags", alertstate="firing", severity="warning", job="quorate", rule="default/A"}
            value: 1

  - name: QuorateAlertRuleFails
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_alert_rule_failing{job="quorate", instance="n1", rule="default/A"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateAlertRuleFails", alertstate="firing", severity="warning", job="quorate", rule="default/A"}
            value: 1

  - name: QuorateAlertRuleGap
    interval: 1m
    input_series:
      - *up
      - *ready
      - {
          series: 'quorate_alert_rule_gap_timestamp_seconds{job="quorate", instance="n1", rule="default/A"}',
          values: '0x9 600x9',
        }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="QuorateAlertRuleGap", alertstate="firing", severity="critical", job="quorate", rule="default/A"}
            value: 1

  - name: QuorateAlertDeliveryFails
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_alert_delivery_failing{job="quorate", instance="n1", target="webhook"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateAlertDeliveryFails", alertstate="firing", severity="critical", job="quorate", instance="n1", target="webhook"}
            value: 1

  - name: QuorateAlertFileRefused
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_alert_rules_file_refused{job="quorate", instance="n1"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="QuorateAlertFileRefused", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateCertificateExpires
    interval: 1m
    input_series:
      - *up
      - *ready
      - {
          series: 'quorate_tls_certificate_not_after_timestamp_seconds{job="quorate", instance="n1", use="peers"}',
          values: '1210200x20',
        }
      - {
          series: 'quorate_tls_certificate_not_after_timestamp_seconds{job="quorate", instance="n1", use="clients"}',
          values: '7776000x20',
        }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 10m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - labels: ALERTS{alertname="QuorateCertificateExpires", alertstate="firing", severity="warning", job="quorate", instance="n1", use="peers"}
            value: 1

  - name: QuorateFileRefused
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_auth_file_refused{job="quorate", instance="n1"}', values: '0x9 1x9' }
      - { series: 'quorate_tls_reload_failures_total{job="quorate", instance="n1", use="clients"}', values: '3x20' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="QuorateFileRefused", alertstate="firing", severity="warning", job="quorate", instance="n1"}
            value: 1

  - name: QuorateAuditFails
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_audit_failing{job="quorate", instance="n1"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: ALERTS{alertname="QuorateAuditFails", alertstate="firing", severity="critical", job="quorate", instance="n1"}
            value: 1

  - name: QuorateBackupStale
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", instance="n1"}', values: '1x21' }
      - { series: 'quorate_ready{job="quorate", instance="n1"}', values: '1x21' }
      - { series: 'quorate_backup_last_copy_timestamp_seconds{job="quorate-backup"}', values: '0+60x10 600x20' }
      - { series: 'quorate_backup_interval_seconds{job="quorate-backup"}', values: '60x30' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 20m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - labels: ALERTS{alertname="QuorateBackupStale", alertstate="firing", severity="critical", job="quorate-backup"}
            value: 1

  - name: QuorateBackupGap
    interval: 1m
    input_series:
      - *up
      - *ready
      - { series: 'quorate_backup_gap{job="quorate-backup"}', values: '0x9 1x9' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: ALERTS{alertname="QuorateBackupGap", alertstate="firing", severity="critical", job="quorate-backup"}
            value: 1

  - name: QuorateBackupIncomplete
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", instance="n1"}', values: '1x70' }
      - { series: 'quorate_ready{job="quorate", instance="n1"}', values: '1x70' }
      - { series: 'quorate_backup_pending_deletions{job="quorate-backup"}', values: '0x9 1x70' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 69m }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - labels: ALERTS{alertname="QuorateBackupIncomplete", alertstate="firing", severity="warning", job="quorate-backup"}
            value: 1
