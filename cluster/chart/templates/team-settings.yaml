{{- with .Values.teamSettings }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" $ }}-team-settings
  labels: {{ include "quorate.labels" $ }}
data:
  settings.json: {{ kindIs "string" . | ternary . (toPrettyJson .) | toJson }}
{{- end }}
