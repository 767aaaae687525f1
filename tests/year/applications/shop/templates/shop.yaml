apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  namespace: {{ .Release.Namespace }}
  annotations:
    holdfast.dev/auto-rollback: "true"
    # Good releases are observed only briefly, so that the year fits into the hour.
    holdfast.dev/rollback-window: {{ if .Values.defect }}2m{{ else }}2s{{ end }}
    holdfast.dev/depends-on: service/db
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata:
      labels: {app: shop, tier: front}
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/configuration.yaml") . | sha256sum }}
    spec:
      terminationGracePeriodSeconds: 5
      # As a sidecar, the backend stops only after nginx has finished its requests.
      initContainers:
      - name: backend
        image: localhost/year:1
        resources: {requests: {cpu: 50m}}
        restartPolicy: Always
        command: [python3, /config/server.py]
        env:
        - {name: VERSION, value: {{ quote .Values.version }}}
        - {name: REDIS_HOST, value: redis.{{ .Release.Namespace }}.svc}
        - {name: DATABASE_URL, valueFrom: {secretKeyRef: {name: db, key: url}}}
        volumeMounts: [{name: config, mountPath: /config}]
      os: {name: linux}
      containers:
      - name: nginx
        image: localhost/year:1
        resources: {requests: {cpu: 50m}}
        command: [nginx, -e, stderr, -c, /config/nginx.conf]
        lifecycle: {stopSignal: SIGQUIT}
        ports: [{containerPort: 8080}]
        readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
        volumeMounts: [{name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: shop}}]
---
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: {{ .Release.Namespace }}}
spec:
  selector: {app: shop}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  namespace: {{ .Release.Namespace }}
  annotations: {nginx.ingress.kubernetes.io/proxy-read-timeout: "10"}
spec:
  rules:
  - host: shop.{{ .Release.Namespace }}.example
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]
