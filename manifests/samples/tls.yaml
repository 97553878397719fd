# A cluster that uses TLS for all connections, with a certificate from cert-manager. It has a
# dedicated CA because nodes verify each other's CA but not hostnames, so clusters that share a CA
# could connect to each other.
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
  name: secured-ca
spec:
  isCA: true
  commonName: secured
  secretName: secured-ca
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
  name: secured-ca
spec:
  ca:
    secretName: secured-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: secured
spec:
  secretName: secured-tls
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
    - valkey-secured.default.svc
    - valkey-secured.default.svc.cluster.local
    - "*.internal-secured-nodes.default.svc.cluster.local"
  issuerRef:
    name: secured-ca
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: secured
spec:
  shards: 3
  replicas: 1
  networking:
    # Clients connect using the hostnames in the certificate.
    discovery:
      preferredEndpointType: Hostname
    tls:
      certificates:
        server:
          secretName: secured-tls
      # With Required, every client must present a certificate from the same CA (mutual TLS).
      clientAuth: Optional
