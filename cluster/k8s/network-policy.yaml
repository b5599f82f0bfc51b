# Only members may reach the peer port, because peers are not authenticated without TLS.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  podSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
      ports:
        - { port: peers }
    - ports:
        - { port: grpc }
        - { port: http }
