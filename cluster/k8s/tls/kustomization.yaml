# TLS for clients and between the members. cert-manager renews the certificates, and the members use them without a restart.
# It needs cert-manager and its CSI driver, which gives each pod its own key.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - issuers.yaml
patches:
  - path: statefulset.yaml
  # These patches apply only to the gateway and monitoring components, which must be listed before this one.
  - path: gateway.yaml
    target: { kind: Deployment, name: quorate-gateway }
  - path: pod-monitor.yaml
    target: { kind: PodMonitor, name: quorate }
  - path: gateway-pod-monitor.yaml
    target: { kind: PodMonitor, name: quorate-gateway }
