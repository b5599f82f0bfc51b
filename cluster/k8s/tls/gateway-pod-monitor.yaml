apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-gateway
spec:
  selector: { matchLabels: { app.kubernetes.io/name: quorate-gateway } }
  # This replaces the whole list.
  podMetricsEndpoints:
    - port: http
      interval: 15s
      scheme: https
      tlsConfig: { serverName: quorate-gateway, ca: { secret: { name: quorate-ca, key: ca.crt } } }
