# An application that never waits for Quorate. It sends its spans to localhost, where a sidecar Collector receives them. The
# Collector buffers them in memory while no member responds, and presents a certificate to the members (component tls).
# This is a template, whose application only generates spans. `kubectl apply -f cluster/k8s/sidecar.yaml`
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  selector: { matchLabels: { app.kubernetes.io/name: shop } }
  template:
    metadata:
      labels: { app.kubernetes.io/name: shop }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        # `restartPolicy` makes this a sidecar (from Kubernetes 1.29 on): it starts before the application and stops after
        # it. As an ordinary container it could stop first, and the last spans would be lost.
        - name: collector
          image: otel/opentelemetry-collector:0.164.0
          restartPolicy: Always
          args: [--config=/etc/collector/collector.yaml]
          startupProbe:
            httpGet: { path: /, port: 13133 }
            periodSeconds: 1
            failureThreshold: 60
          resources:
            requests: { cpu: 50m, memory: 64Mi }
            limits: { memory: 256Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/collector }
            - { name: tls, mountPath: /tls, readOnly: true }
      containers:
        - name: shop
          image: ghcr.io/open-telemetry/opentelemetry-collector-contrib/telemetrygen:v0.161.0
          args: [traces, --otlp-insecure, --otlp-endpoint=localhost:4317, --service=shop, --rate=1, --duration=inf]
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 64Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
      volumes:
        - name: config
          configMap: { name: shop-collector }
        # The key exists only in the memory of this machine, and only as long as the pod.
        - name: tls
          csi:
            driver: csi.cert-manager.io
            readOnly: true
            volumeAttributes:
              csi.cert-manager.io/issuer-name: quorate
              csi.cert-manager.io/dns-names: shop
              csi.cert-manager.io/key-usages: digital signature,client auth
              csi.cert-manager.io/fs-group: '10001'
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-collector
data:
  collector.yaml: |
    extensions:
      health_check:
        endpoint: 0.0.0.0:13133
    receivers:
      otlp:
        protocols:
          grpc:
            endpoint: localhost:4317
          http:
            endpoint: localhost:4318
    processors:
      memory_limiter:
        check_interval: 1s
        limit_mib: 200
    exporters:
      otlp_http:
        endpoint: https://quorate:4318
        tls:
          ca_file: /tls/ca.crt
          cert_file: /tls/tls.crt
          key_file: /tls/tls.key
          reload_interval: 1m
        retry_on_failure:
          max_elapsed_time: 0
        sending_queue:
          sizer: bytes
          queue_size: 50000000
          # Without a limit in bytes, a batch can exceed --request-bytes-max, and is then dropped.
          batch: { sizer: bytes, min_size: 1000000, max_size: 4000000 }
    service:
      extensions: [health_check]
      pipelines:
        traces:
          receivers: [otlp]
          processors: [memory_limiter]
          exporters: [otlp_http]
