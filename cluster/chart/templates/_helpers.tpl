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

{{/* The fields of a pod's spec that members, gateways and the backup share. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: {{ (.Values.serviceAccount).automountToken | default false }}
{{- range $field, $value := pick .Values.AsMap "imagePullSecrets" "tolerations" "nodeSelector" }}
{{- with $value }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/*
The backup pod's affinity: its own, or else that of the members. It does not inherit a rule that forbids a machine with a
member, because with one member on every machine, that would leave it Pending.
*/}}
{{- define "quorate.backup.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- with $affinity.podAntiAffinity }}
{{- $terms := list }}
{{- range get . $required | default list }}
{{- if not (contains (include "quorate.name" $ | quote) (toJson .labelSelector)) }}
{{- $terms = append $terms . }}
{{- end }}
{{- end }}
{{- $_ := set . $required $terms }}
{{- end }}
{{- .Values.backup.affinity | default $affinity | toJson }}
{{- end }}

{{/* The backup pod's image. An older command may be unable to copy the log of newer members. */}}
{{- define "quorate.backup.image" -}}
{{- $image := .Values.backup.image | default .Values.image }}
{{- $versions := list }}
{{- range list $image .Values.image }}
{{- $versions = append $versions (splitList "@" . | first | regexFind `:v?\d+\.\d+\.\d+(-[\w.]+)?$` | regexFind `\d+\.\d+\.\d+`) }}
{{- end }}
{{- if and (not (has "" $versions)) (semverCompare (printf "<%s" (last $versions)) (first $versions)) }}
{{- fail (printf "backup.image (%s) is older than image (%s): upgrade the backup first, or remove backup.image" $image .Values.image) }}
{{- end }}
{{- $image }}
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
