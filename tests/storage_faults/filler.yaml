apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: filler}
spec:
  storageClassName: replicated
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 400Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: filler}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - name: dd
    image: postgres:18
    command: [sh, -ec]
    args: ['for i in $(seq 60); do dd if=/dev/urandom of=/data/$i bs=1M count=4 conv=fsync; sleep 0.3; done']
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: filler}}]
