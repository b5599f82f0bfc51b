# Gateways provide one address for all members, and fail over between them (docs/gateway.md).
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - gateway.yaml
