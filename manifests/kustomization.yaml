# Install with: kubectl apply --server-side -k manifests
# On Kubernetes 1.30 or later, also run: kubectl apply --server-side -f manifests/deletion-protection.yaml
# To use another image, set newName and newTag.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- install.yaml
images:
- name: localhost/valkey-cluster-operator
  newName: localhost/valkey-cluster-operator
  newTag: dev
