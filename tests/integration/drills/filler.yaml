apiVersion: v1
kind: Namespace
metadata: {name: team}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: storage, namespace: team}
spec: {hard: {replicated.storageclass.storage.k8s.io/requests.storage: 400Mi}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: team}
spec:
  storageClassName: replicated
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 250Mi}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads, namespace: team}
spec:
  storageClassName: replicated
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 50Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: writer, namespace: team}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {fsGroup: 2000}
  containers:
  - name: writer
    image: localhost/holdfast-demo:1
    command: [sh, -c, 'while sleep 1; do date | dd of=/data/now conv=fsync; done']
    volumeMounts: [{name: data, mountPath: /data}, {name: uploads, mountPath: /uploads}]
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: data}}
  - {name: uploads, persistentVolumeClaim: {claimName: uploads}}
