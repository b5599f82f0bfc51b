apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate-peers
  selector:
    matchLabels: { app.kubernetes.io/name: quorate }
  template:
    spec:
      containers:
        - name: quorate
          env:
            - { name: QUORATE_TLS, value: /tls }
            - { name: QUORATE_PEER_TLS, value: /tls }
            - { name: QUORATE_CLIENT_CERTIFICATES, value: optional }
            # For commands in the pod, such as `preStop`.
            - { name: QUORATE_URL, value: 'https://localhost:4318' }
            - { name: QUORATE_CA_FILE, value: /tls/ca.crt }
            - { name: QUORATE_CERTIFICATE, value: /tls }
          startupProbe: { httpGet: { port: http, scheme: HTTPS } }
          livenessProbe: { httpGet: { port: http, scheme: HTTPS } }
          readinessProbe: { httpGet: { port: http, scheme: HTTPS } }
          volumeMounts:
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - name: tls
          csi:
            driver: csi.cert-manager.io
            readOnly: true
            volumeAttributes:
              csi.cert-manager.io/issuer-name: quorate
              # The first name is the member's ID, which its peers verify.
              csi.cert-manager.io/dns-names: ${POD_NAME},${POD_NAME}.quorate-peers,quorate,quorate.${POD_NAMESPACE},quorate.${POD_NAMESPACE}.svc,quorate-stale,localhost
              csi.cert-manager.io/key-usages: digital signature,server auth,client auth
              csi.cert-manager.io/fs-group: '65532'
