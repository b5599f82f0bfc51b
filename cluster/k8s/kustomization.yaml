# A cluster of three nodes. docs/kubernetes.md explains how to use it: kubectl apply -k cluster/k8s
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
  - services.yaml
  - network-policy.yaml
  - disruption-budget.yaml
# Your image. Pin a version: with `latest`, a restarted pod may run a different version than the others.
images:
  - name: quorate
    newName: quorate
    newTag: latest
components:
# - gateway     # one address for all members
# - monitoring  # needs the Prometheus operator
# - tls         # needs cert-manager and its CSI driver
