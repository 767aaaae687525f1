# A site for `holdfast apply --prune`. Each edition has a ConfigMap of its own, as with Kustomize.
apiVersion: v1
kind: ConfigMap
metadata: {name: pages-$edition}
data:
  nginx.conf: |
    user nginx;
    daemon off;
    pid /run/nginx.pid;
    events {}
    http { access_log off; server { listen 8080; $directive 200 "edition $edition"; } }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pages
  annotations: {holdfast.dev/auto-rollback: "true", holdfast.dev/rollback-window: 1s}
spec:
  revisionHistoryLimit: 3
  selector: {matchLabels: {app: pages}}
  template:
    metadata: {labels: {app: pages, tier: front}}
    spec:
      containers:
      - name: nginx
        image: localhost/year:1
        resources: {requests: {cpu: 50m}}
        command: [nginx, -e, stderr, -c, /config/nginx.conf]
        ports: [{containerPort: 8080}]
        startupProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, failureThreshold: 300}
        volumeMounts: [{name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: pages-$edition}}]
---
apiVersion: v1
kind: Service
metadata: {name: pages}
spec:
  selector: {app: pages}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: pages}
spec:
  rules:
  - host: pages.$team.example
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: pages, port: {number: 80}}}}]
