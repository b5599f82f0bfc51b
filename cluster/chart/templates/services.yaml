{{- $name := include "quorate.name" . }}
{{- $labels := include "quorate.labels" . -}}
# Routes applications to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  selector: {{ $labels }}
  ports:
    - { name: grpc, port: 4317, targetPort: grpc }
    - { name: http, port: 4318, targetPort: http }
---
# Gives each member a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: peers, port: 4319, targetPort: peers }
---
# Serves stale lookups when the quorum is lost.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-stale
  labels: {{ $labels }}
spec:
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: http, port: 4318, targetPort: http }
