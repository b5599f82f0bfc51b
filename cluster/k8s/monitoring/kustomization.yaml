# Metrics and alerts, for the Prometheus operator. docs/operations.md has the runbook for each alert.
# For the runbook links, set `manual_url` in the `externalLabels` of your Prometheus to the URL of the manual.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - pod-monitor.yaml
  - gateway-pod-monitor.yaml
  - alerts.yaml
# kube-prometheus-stack selects only objects that are labeled with the name of its Helm release.
# labels:
#   - pairs: { release: kube-prometheus-stack }
