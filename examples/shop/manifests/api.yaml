# The API. It starts after the migration, and a release whose pods crash is rolled back.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
  annotations:
    holdfast.dev/depends-on: job/migrate
    holdfast.dev/auto-rollback: "true"
    holdfast.dev/roll-on-change: "true"
spec:
  replicas: 2
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      containers:
        - name: api
          image: localhost/holdfast-demo:1
          command: [sh, /app/serve, api]
          readinessProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 1
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 32Mi}
          volumeMounts:
            - {name: app, mountPath: /app}
      volumes:
        - name: app
          configMap: {name: app}
---
apiVersion: v1
kind: Service
metadata:
  name: api
spec:
  selector: {app: api}
  ports:
    - port: 8080
