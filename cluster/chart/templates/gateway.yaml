{{- /* cluster/k8s/gateway/gateway.yaml explains these settings. */}}
{{- if .Values.gateways }}
{{- $name := include "quorate.name" . }}
{{- $labels := include "quorate.gateway.labels" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s://%s-%d.%s-peers:4318" ($.Values.tls | ternary "https" "http") $name . $name) }}
{{- end }}
{{- /* `token-file` is not inherited, because the members' token has the admin role. */}}
{{- $inherited := pick .Values.settings "auth" "oidc" "cors-origins" "request-bytes-max" "inflation-ratio-max" "spans-per-request-max" }}
{{- $settings := merge dict (.Values.gatewaySettings | default dict) $inherited }}
{{- if not $settings.cells }}
{{- $settings = merge $settings (dict "members" (join "," $members)) }}
{{- end }}
{{- if .Values.tls }}
{{- $ofClients := pick .Values.settings "tls-mode" "client-certificates" }}
{{- $settings = merge $settings $ofClients (dict "ca-file" "/tls/ca.crt" "tls" "/tls" "client-certificates" "optional") }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-gateway
  labels: {{ $labels }}
spec:
  replicas: {{ .Values.gateways }}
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
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      enableServiceLinks: false
      securityContext: {{ omit (include "quorate.podSecurityContext" . | fromJson) "fsGroup" "fsGroupChangePolicy" | toJson }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: {{ $labels }} }
      containers:
        - name: gateway
          image: {{ .Values.image | quote }}
          args: [gateway]
          env:
            {{- include "quorate.variables" $settings | indent 12 }}
          {{- include "quorate.env" . | indent 10 }}
          ports:
            - { name: grpc, containerPort: 4317 }
            - { name: http, containerPort: 4318 }
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          startupProbe:
            httpGet: {{ include "quorate.probe" (dict "path" "/livez" "tls" .Values.tls) }}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {{ include "quorate.probe" (dict "path" "/livez" "tls" .Values.tls) }}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {{ include "quorate.probe" (dict "path" "/readyz" "tls" .Values.tls) }}
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 250m, memory: 192Mi }
            limits: { memory: 384Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          {{- with include "quorate.volumeMounts" . }}
          volumeMounts:
            {{- . | indent 12 }}
          {{- end }}
      {{- if or .Values.tls .Values.secret .Values.volumes }}
      volumes:
        {{- include "quorate.volumes" . | indent 8 }}
        {{- if .Values.tls }}
        {{- $service := printf "%s-gateway" $name }}
        {{- $full := printf "%s.${POD_NAMESPACE}" $service }}
        {{- $names := list $service $full (printf "%s.svc" $full) "localhost" }}
        - {{- include "quorate.tls.volume" (dict "root" . "issuer" $name "names" $names) | nindent 10 }}
        {{- end }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-gateway
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - { name: grpc, port: 4317, targetPort: grpc }
    - { name: http, port: 4318, targetPort: http }
{{- end }}
