# The database, and the Job that creates its table.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
    spec:
      containers:
        - name: db
          image: localhost/holdfast-demo:1
          command: [sh, /app/serve, db]
          readinessProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 1
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 32Mi}
          volumeMounts:
            - {name: app, mountPath: /app}
            - {name: data, mountPath: /data}
      volumes:
        - name: app
          configMap: {name: app}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: db
spec:
  selector: {app: db}
  ports:
    - port: 8080
---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations:
    holdfast.dev/depends-on: service/db
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: migrate
          image: localhost/holdfast-demo:1
          command: [sh, /app/migrate]
          volumeMounts:
            - {name: app, mountPath: /app}
      volumes:
        - name: app
          configMap: {name: app}
