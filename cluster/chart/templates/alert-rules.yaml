{{- with .Values.alertRules }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" $ }}-alert-rules
  labels: {{ include "quorate.labels" $ }}
data:
  rules.yaml: {{ kindIs "string" . | ternary . (toPrettyJson .) | toJson }}
{{- end }}
