apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: { app.kubernetes.io/name: quorate }
spec:
  replicas: 3
  serviceName: quorate-peers
  selector:
    matchLabels: { app.kubernetes.io/name: quorate }
  # After a full shutdown, no node is ready until a majority runs. By default, Kubernetes would start the second pod
  # only once the first is ready, which would deadlock. `preStop` below keeps pods from stopping at the same time.
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  template:
    metadata:
      labels: { app.kubernetes.io/name: quorate }
    spec:
      # The 5 minutes of `preStop`, and 30 s for the node to transfer leadership and stop.
      terminationGracePeriodSeconds: 330
      automountServiceAccountToken: false
      # Otherwise Kubernetes sets variables such as QUORATE_PORT, which look like Quorate settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Two members on one machine would be lost together.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Set this to `replicas` in production. Otherwise, members share a machine if too few are eligible.
          # minDomains: 3
          labelSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app.kubernetes.io/name: quorate } }
      containers:
        - name: quorate
          image: quorate
          env:
            - name: QUORATE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: QUORATE_CLUSTER
              value: quorate-0=quorate-0.quorate-peers:4319,quorate-1=quorate-1.quorate-peers:4319,quorate-2=quorate-2.quorate-peers:4319
            # network-policy.yaml admits only the members to the peer port. The tls component authenticates them too.
            - { name: QUORATE_ALLOW_INSECURE_PEERS, value: 'true' }
            # Expires the oldest spans before the volume below fills up. The size limit does not count the indexes, so
            # the volume must be three times as large.
            - { name: QUORATE_RETENTION, value: 7d }
            - { name: QUORATE_RETENTION_BYTES, value: 40GB }
          ports:
            - { name: grpc, containerPort: 4317 }
            - { name: http, containerPort: 4318 }
            - { name: peers, containerPort: 4319 }
          lifecycle:
            preStop: { exec: { command: [quorate, cluster, ok-to-stop, --wait, 5m] } }
          # Allow a day: a node that is waiting for disk space does not respond, and a restart would not help.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 5
            failureThreshold: 17280
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            # Sized for the volume below, which holds about a billion spans, and for an archive. See docs/sizing.md.
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 120Gi } }
