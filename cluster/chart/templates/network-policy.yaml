{{- $labels := include "quorate.labels" . -}}
# Only members may reach the peer port, because peers are not authenticated without TLS.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate.name" . }}
  labels: {{ $labels }}
spec:
  podSelector: { matchLabels: {{ $labels }} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: { matchLabels: {{ $labels }} }
      ports:
        - { port: peers }
    - ports:
        - { port: grpc }
        - { port: http }
