apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files}
spec:
  storageClassName: replicated
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 50Mi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: files}
spec:
  selector: {matchLabels: {app: files}}
  template:
    metadata: {labels: {app: files}}
    spec:
      nodeSelector: {kubernetes.io/hostname: node-2}
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
