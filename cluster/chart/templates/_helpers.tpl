{{/* A release named `quorate` gets the same names as cluster/k8s. Kubernetes starts no pods for a StatefulSet whose name exceeds 52 characters. */}}
{{- define "quorate.name" -}}
{{- $name := contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) -}}
{{- $name | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* Selects the members of this release. Kubernetes does not allow a selector to change. */}}
{{- define "quorate.labels" -}}
{ app.kubernetes.io/name: {{ include "quorate.name" . }} }
{{- end }}

{{- define "quorate.gateway.labels" -}}
{ app.kubernetes.io/name: {{ include "quorate.name" . }}-gateway }
{{- end }}

{{- define "quorate.backup.labels" -}}
{ app.kubernetes.io/name: {{ include "quorate.name" . }}-backup }
{{- end }}

{{/* Converts flags to environment variables. Without toJson, 40000000000 would become 4e+10. */}}
{{- define "quorate.variables" -}}
{{- range $flag, $value := . }}
- name: QUORATE_{{ $flag | upper | replace "-" "_" }}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}

{{- define "quorate.probe" -}}
{ path: {{ .path }}, port: http{{ if .tls }}, scheme: HTTPS{{ end }} }
{{- end }}

{{- define "quorate.tls.volume" -}}
name: tls
csi:
  driver: csi.cert-manager.io
  readOnly: true
  volumeAttributes:
    csi.cert-manager.io/issuer-name: {{ .issuer }}
    csi.cert-manager.io/dns-names: {{ join "," .names }}
    csi.cert-manager.io/key-usages: digital signature,server auth,client auth
    {{- /* The files have mode 0440. Without this attribute, their group is 0, which pods on OpenShift are in. */}}
    {{- $context := include "quorate.podSecurityContext" .root | fromJson }}
    {{- with $context.fsGroup | default $context.runAsGroup }}
    csi.cert-manager.io/fs-group: {{ int64 . | quote }}
    {{- end }}
{{- end }}

{{/* `helm upgrade --reuse-values` ignores the defaults of a newer chart, so values that 0.6.0 lacks may be absent. */}}
{{- define "quorate.podSecurityContext" -}}
{{- $default := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- .Values.podSecurityContext | default $default | toJson -}}
{{- end }}

{{- define "quorate.serviceAccount" -}}
{{- (.Values.serviceAccount).name | default ((.Values.serviceAccount).create | default false | ternary (include "quorate.name" .) "") -}}
{{- end }}

{{/* The fields of a pod's spec that members and gateways share. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: {{ (.Values.serviceAccount).automountToken | default false }}
{{- range $field, $value := pick .Values.AsMap "imagePullSecrets" "tolerations" "nodeSelector" "affinity" }}
{{- with $value }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Ends the `env` list of a container. */}}
{{- define "quorate.env" -}}
{{- range .Values.env }}
  - {{ toJson . }}
{{- end }}
{{- with .Values.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "quorate.volumeMounts" -}}
{{- if .Values.tls }}
- { name: tls, mountPath: /tls, readOnly: true }
{{- end }}
{{- if .Values.secret }}
- { name: secret, mountPath: /secret, readOnly: true }
{{- end }}
{{- range .Values.volumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* All volumes except the TLS volume, whose names differ between members and gateways. */}}
{{- define "quorate.volumes" -}}
{{- with .Values.secret }}
- { name: secret, secret: { secretName: {{ quote . }} } }
{{- end }}
{{- range .Values.volumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
