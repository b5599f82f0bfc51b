{{- /* cluster/k8s/statefulset.yaml explains these settings. */}}
{{- $name := include "quorate.name" . }}
{{- $labels := include "quorate.labels" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d=%s-%d.%s-peers:4319" $name . $name . $name) }}
{{- end }}
{{- /* Kubernetes rejects a change of the volume's size, so a new default must not apply to an existing StatefulSet. */}}
{{- $volumeSize := .Values.storage.size }}
{{- if not $volumeSize }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $volumeSize = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end }}
{{- end }}
{{- $settings := .Values.settings }}
{{- if .Values.tls }}
{{- $ofCommands := dict "url" "https://localhost:4318" "ca-file" "/tls/ca.crt" "certificate" "/tls" }}
{{- $settings = merge dict $settings (dict "tls" "/tls" "peer-tls" "/tls" "client-certificates" "optional") $ofCommands }}
{{- end }}
{{- /* The network policy admits only the members to the peer port. This is no default of values.yaml, which --reuse-values would ignore. */}}
{{- if not (hasKey ($settings | default dict) "allow-insecure-peers") }}
{{- $settings = merge dict ($settings | default dict) (dict "allow-insecure-peers" true) }}
{{- end }}
{{- if .Values.alertRules }}
{{- if get ($settings | default dict) "alert-rules" }}
{{- fail "alertRules and settings.alert-rules are mutually exclusive" }}
{{- end }}
{{- $settings = merge dict $settings (dict "alert-rules" "/alert-rules/rules.yaml") }}
{{- end }}
{{- /* The Prometheus operator's routes match on this label. A later value for the same name overrides it. */}}
{{- if get ($settings | default dict) "alert-rules" }}
{{- $alertLabels := list (printf "namespace=%s" .Release.Namespace) (get $settings "alertmanager-labels") | compact | join "," }}
{{- $settings = merge (dict "alertmanager-labels" $alertLabels) $settings }}
{{- end }}
{{- if .Values.teamSettings }}
{{- if get ($settings | default dict) "team-settings" }}
{{- fail "teamSettings and settings.team-settings are mutually exclusive" }}
{{- end }}
{{- $settings = merge dict $settings (dict "team-settings" "/team-settings/settings.json") }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  selector:
    matchLabels: {{ $labels }}
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  template:
    metadata:
      labels: {{ $labels }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 330
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with include "quorate.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      enableServiceLinks: false
      securityContext: {{ include "quorate.podSecurityContext" . }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          {{- with .Values.minDomains }}
          minDomains: {{ kindIs "bool" . | ternary $.Values.replicas . }}
          {{- end }}
          labelSelector: { matchLabels: {{ $labels }} }
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: {{ $labels }} }
      containers:
        - name: quorate
          image: {{ .Values.image | quote }}
          env:
            - name: QUORATE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: QUORATE_CLUSTER
              value: {{ join "," $members }}
            {{- include "quorate.variables" $settings | indent 12 }}
          {{- include "quorate.env" . | indent 10 }}
          ports:
            - { name: grpc, containerPort: 4317 }
            - { name: http, containerPort: 4318 }
            - { name: peers, containerPort: 4319 }
          lifecycle:
            preStop: { exec: { command: [quorate, cluster, ok-to-stop, --wait, 5m] } }
          startupProbe:
            httpGet: {{ include "quorate.probe" (dict "path" "/livez" "tls" .Values.tls) }}
            periodSeconds: 5
            failureThreshold: 17280
          livenessProbe:
            httpGet: {{ include "quorate.probe" (dict "path" "/livez" "tls" .Values.tls) }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {{ include "quorate.probe" (dict "path" "/readyz" "tls" .Values.tls) }}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            {{- include "quorate.volumeMounts" . | indent 12 }}
            - { name: data, mountPath: /data }
            {{- if .Values.teamSettings }}
            - { name: team-settings, mountPath: /team-settings, readOnly: true }
            {{- end }}
            {{- if .Values.alertRules }}
            - { name: alert-rules, mountPath: /alert-rules, readOnly: true }
            {{- end }}
      {{- if or .Values.tls .Values.secret .Values.volumes .Values.alertRules .Values.teamSettings }}
      volumes:
        {{- include "quorate.volumes" . | indent 8 }}
        {{- if .Values.teamSettings }}
        - { name: team-settings, configMap: { name: {{ $name }}-team-settings } }
        {{- end }}
        {{- if .Values.alertRules }}
        - { name: alert-rules, configMap: { name: {{ $name }}-alert-rules } }
        {{- end }}
        {{- if .Values.tls }}
        {{- $service := printf "%s.${POD_NAMESPACE}" $name }}
        {{- $ofPod := list "${POD_NAME}" (printf "${POD_NAME}.%s-peers" $name) }}
        {{- $names := concat $ofPod (list $name $service (printf "%s.svc" $service) (printf "%s-stale" $name) "localhost") }}
        - {{- include "quorate.tls.volume" (dict "root" . "issuer" $name "names" $names) | nindent 10 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ $volumeSize | default "120Gi" | quote }} } }
