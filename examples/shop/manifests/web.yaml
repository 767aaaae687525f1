# The web tier, with its settings, its Ingress and its objective.
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
data:
  TITLE: Corner shop
  API_URL: http://api:8080/
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  annotations:
    holdfast.dev/depends-on: service/api
    holdfast.dev/roll-on-change: "true"
    # These times are short for the walkthrough. Use minutes in production.
    holdfast.dev/canary-steps: "25%:15s, 50%:5s"
    holdfast.dev/rollback-window: 5s
spec: # There is no `replicas`, because the objective sets it.
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
        - name: web
          image: localhost/holdfast-demo:1
          command: [sh, /app/serve, web]
          envFrom:
            - configMapRef: {name: settings}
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
  name: web
spec:
  selector: {app: web}
  ports:
    - port: 8080
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
spec:
  rules:
    - host: shop.example
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: web
                port: {number: 8080}
---
apiVersion: holdfast.dev/v1
kind: ServiceLevelObjective
metadata:
  name: web
spec:
  percent: 99%
  latency: 500ms
  cost: 0.03$/h
  minReplicas: 2
  selector: {app: web}
