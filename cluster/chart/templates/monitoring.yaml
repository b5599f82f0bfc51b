{{- if .Values.monitoring }}
{{- $name := include "quorate.name" . }}
{{- $labels := include "quorate.labels" . }}
{{- $jobs := dict $name $labels }}
{{- if .Values.gateways }}
{{- $jobs = set $jobs (printf "%s-gateway" $name) (include "quorate.gateway.labels" .) }}
{{- end }}
{{- range $job, $podLabels := $jobs }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $job }}
  labels: {{ $podLabels }}
spec:
  jobLabel: app.kubernetes.io/name
  selector: { matchLabels: {{ $podLabels }} }
  podMetricsEndpoints:
    - port: http
      interval: 15s
      {{- if $.Values.tls }}
      scheme: https
      tlsConfig: { serverName: {{ $job }}, ca: { secret: { name: {{ $name }}-ca, key: ca.crt } } }
      {{- end }}
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
# The job is named after the release, so that one cluster does not mask the alerts of another.
spec: {{- .Files.Get "alerts.yaml" | replace "job=\"quorate\"" (printf "job=%q" $name) | fromYaml | toYaml | nindent 2 }}
{{- end }}
