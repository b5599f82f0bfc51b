# Routes applications to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  selector: { app.kubernetes.io/name: quorate }
  ports:
    - { name: grpc, port: 4317, targetPort: grpc }
    - { name: http, port: 4318, targetPort: http }
---
# Gives each member a DNS name. Members must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels: { app.kubernetes.io/name: quorate }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: quorate }
  ports:
    - { name: peers, port: 4319, targetPort: peers }
---
# For operators when the quorum is lost. No member is ready then, but the survivors still serve stale lookups.
apiVersion: v1
kind: Service
metadata:
  name: quorate-stale
  labels: { app.kubernetes.io/name: quorate }
spec:
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: quorate }
  ports:
    - { name: http, port: 4318, targetPort: http }
