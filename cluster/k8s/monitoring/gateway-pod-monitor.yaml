# Selects no pods unless the gateway component is enabled.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-gateway
  labels: { app.kubernetes.io/name: quorate-gateway }
spec:
  # Gateways have their own job, so that the alerts and the dashboard do not count them as nodes.
  jobLabel: app.kubernetes.io/name
  selector: { matchLabels: { app.kubernetes.io/name: quorate-gateway } }
  podMetricsEndpoints:
    - port: http
      interval: 15s
