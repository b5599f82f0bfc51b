# A gateway is stateless, so `replicas` can be any number, and any pod may stop at any time.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-gateway
  labels: { app.kubernetes.io/name: quorate-gateway }
spec:
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: quorate-gateway }
  template:
    metadata:
      labels: { app.kubernetes.io/name: quorate-gateway }
    spec:
      automountServiceAccountToken: false
      # Otherwise Kubernetes sets variables such as QUORATE_PORT, which look like Quorate settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app.kubernetes.io/name: quorate-gateway } }
      containers:
        - name: gateway
          image: quorate
          args: [gateway]
          env:
            - name: QUORATE_MEMBERS
              value: http://quorate-0.quorate-peers:4318,http://quorate-1.quorate-peers:4318,http://quorate-2.quorate-peers:4318
          ports:
            - { name: grpc, containerPort: 4317 }
            - { name: http, containerPort: 4318 }
          # Clients are still routed here until the pod's removal has propagated to all machines.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          # On a busy machine, a gateway can be slow to start listening.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 250m, memory: 192Mi }
            limits: { memory: 384Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-gateway
  labels: { app.kubernetes.io/name: quorate-gateway }
spec:
  selector: { app.kubernetes.io/name: quorate-gateway }
  ports:
    - { name: grpc, port: 4317, targetPort: grpc }
    - { name: http, port: 4318, targetPort: http }
