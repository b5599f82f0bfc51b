{{- if .Values.monitoring }}
{{- $name := include "quorate.name" . }}
{{- $labels := include "quorate.labels" . }}
{{- $extraLabels := .Values.monitoringLabels | default dict }}
{{- $jobs := dict $name $labels }}
{{- if .Values.gateways }}
{{- $jobs = set $jobs (printf "%s-gateway" $name) (include "quorate.gateway.labels" .) }}
{{- end }}
{{- $backupJob := printf "%s-backup" $name }}
{{- if (.Values.backup).to }}
{{- $jobs = set $jobs $backupJob (include "quorate.backup.labels" .) }}
{{- end }}
{{- range $job, $podLabels := $jobs }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $job }}
  labels: {{ merge (fromYaml $podLabels) $extraLabels | toJson }}
spec:
  jobLabel: app.kubernetes.io/name
  selector: { matchLabels: {{ $podLabels }} }
  podMetricsEndpoints:
    - port: http
      interval: 15s
      {{- if and $.Values.tls (ne $job $backupJob) }}
      scheme: https
      tlsConfig: { serverName: {{ $job }}, ca: { secret: { name: {{ $name }}-ca, key: ca.crt } } }
      {{- end }}
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ merge (fromYaml $labels) $extraLabels | toJson }}
{{- /* Restrict every series to this release, so that other releases neither mask nor duplicate its alerts. */}}
{{- $members := printf "job=%q, namespace=%q" $name .Release.Namespace }}
{{- $servers := printf "job=~\"%s(-gateway|-backup)?\", namespace=%q" $name .Release.Namespace }}
{{- $alerts := .Files.Get "alerts.yaml" | fromYaml }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- $expr := replace "job=\"quorate\"" $members .expr }}
{{- $expr = regexReplaceAll `\bquorate_\w+` $expr (printf "${0}{%s}" $servers) | replace "}{" ", " }}
{{- if eq .alert "QuoratePodMissing" }}
{{- $expr = replace "< 3" (printf "< %d" (int $.Values.replicas)) $expr }}
{{- end }}
{{- if eq .alert "QuorateBackupStale" }}
{{- $backup := printf "job=%q, namespace=%q" $backupJob $.Release.Namespace }}
{{- $expr = replace "job=\"quorate-backup\"" $backup $expr }}
{{- if ($.Values.backup).to }}
{{- /* A Pending pod has no series. */}}
{{- $expr = printf "%s or absent(up{%s})" $expr $backup }}
{{- end }}
{{- end }}
{{- $_ := set . "expr" $expr }}
{{- if $.Values.manualUrl }}
{{- $_ := set .annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" $.Values.manualUrl) (base .annotations.runbook_url)) }}
{{- end }}
{{- end }}
{{- end }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
