# A private CA and its cert-manager issuer, for the cluster chart's `tls.issuer: shop-ca`. Apply it
# in the cluster's namespace. The SelfSigned issuer only signs the CA; do not use it for a cluster.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: selfsigned
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: shop-ca
spec:
  isCA: true
  commonName: shop-ca
  secretName: shop-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    name: selfsigned
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: shop-ca
spec:
  ca:
    secretName: shop-ca
