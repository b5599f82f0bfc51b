# A dedicated CA. Anyone who can start pods in this namespace can obtain a member's certificate from it.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: quorate-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: quorate-ca
spec:
  isCA: true
  commonName: quorate
  secretName: quorate-ca
  duration: 87600h
  privateKey: { algorithm: ECDSA, size: 256 }
  issuerRef: { name: quorate-self-signed, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: quorate
spec:
  ca: { secretName: quorate-ca }
