# What a team deploys after a copy or a snapshot was taken.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $name}
spec:
  selector: {matchLabels: {app: $name}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10M}}}
  template:
    metadata: {labels: {app: $name}}
    spec:
      nodeSelector: {kubernetes.io/hostname: $node}
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command: [sh, -c, 'date | tee -a /data/starts; sync /data/starts /data; exec /serve']
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Service
metadata: {name: $name}
spec: {selector: {app: $name}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: $name}
spec:
  rules:
  - host: $name.example
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: $name, port: {number: 80}}}}]
