{{- if (.Values.backup).to }}
{{- $name := include "quorate.name" . }}
{{- $labels := include "quorate.backup.labels" . }}
{{- $url := printf "%s://%s:4318" (.Values.tls | ternary "https" "http") $name }}
{{- /* A backup needs the admin role, which the members' token has. */}}
{{- $settings := merge dict (omit .Values.backup "env" "resources" "keep" "image" "affinity") (pick .Values.settings "token-file") (dict "url" $url "every" "1m" "metrics" "[::]:4320") }}
{{- with .Values.backup.keep }}
{{- $settings = merge $settings (dict "backup-keep" .) }}
{{- end }}
{{- if .Values.tls }}
{{- $settings = merge $settings (dict "ca-file" "/tls/ca.crt" "certificate" "/tls") }}
{{- end }}
{{- /* `backup.env` overrides `env`. Server-side apply rejects a repeated name. */}}
{{- $env := .Values.backup.env | default list }}
{{- $overridden := list }}
{{- range $env }}
{{- $overridden = append $overridden .name }}
{{- end }}
{{- range reverse (.Values.env | default list) }}
{{- if not (has .name $overridden) }}
{{- $env = prepend $env . }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
  labels: {{ $labels }}
spec:
  # A second writer is harmless, but the two would make each other's runs fail.
  replicas: 1
  # Helm applies Deployments before StatefulSets, and Recreate stops the old pod without waiting for the new one.
  # An upgrade therefore replaces the backup before the members, even if the new pod cannot start yet.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with include "quorate.backup.affinity" . | fromJson }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with include "quorate.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      enableServiceLinks: false
      securityContext: {{ include "quorate.podSecurityContext" . }}
      containers:
        - name: backup
          image: {{ include "quorate.backup.image" . | quote }}
          args: [backup]
          env:
            - { name: TMPDIR, value: /backup-scratch }
            {{- include "quorate.variables" $settings | indent 12 }}
          {{- include "quorate.env" (dict "Values" (dict "env" $env "envFrom" .Values.envFrom)) | indent 10 }}
          ports:
            - { name: http, containerPort: 4320 }
          livenessProbe:
            httpGet: { path: /metrics, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          {{- with .Values.backup.resources }}
          resources: {{ toJson . }}
          {{- else }}
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 1Gi }
          {{- end }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            {{- include "quorate.volumeMounts" . | indent 12 }}
            - { name: backup-scratch, mountPath: /backup-scratch }
      volumes:
        {{- include "quorate.volumes" . | indent 8 }}
        - { name: backup-scratch, emptyDir: {} }
        {{- if .Values.tls }}
        - {{- include "quorate.tls.volume" (dict "root" . "issuer" $name "names" (list (printf "%s-backup" $name))) | nindent 10 }}
        {{- end }}
{{- end }}
