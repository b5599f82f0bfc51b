# When machines are drained, only one member may be down at a time. Rolling updates ignore this budget: see `preStop`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app.kubernetes.io/name: quorate } }
