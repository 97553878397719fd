# refused with: build any files into the image
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  containers:
    - name: more
      image: more:1
      workingDir: /tmp
      restartPolicy: Always
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  containers:
    - name: more
      image: more:1
      volumeMounts:
        - name: data
          mountPath: /data
