apiVersion: v1
kind: Secret
metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
stringData:
  url: postgresql://postgres@{{ .Release.Name }}.{{ .Release.Namespace }}.svc.cluster.local/postgres
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
spec:
  storageClassName: {{ .Values.storageClass }}
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
  {{- with .Values.dataSource }}
  dataSource: {{ toJson . }}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
spec:
  selector: {app: {{ .Release.Name }}}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
spec:
  selector: {matchLabels: {app: {{ .Release.Name }}}}
  template:
    metadata: {labels: {app: {{ .Release.Name }}}}
    spec:
      containers:
      - name: postgres
        image: localhost/year:1
        resources: {requests: {cpu: 50m}}
        env: [{name: PGDATA, value: /data}]
        command: [sh, -ec]
        args:
        # The owner and mode are set only once, so PostgreSQL notices if anything changes them.
        - |
          if [ ! -f /data/PG_VERSION ]; then
            chown postgres:postgres /data
            gosu postgres initdb --no-sync --auth=trust --data-checksums --wal-segsize=1
            echo 'host all all all trust' >>/data/pg_hba.conf
            echo 'create table rows (id int primary key)' | gosu postgres postgres --single
          fi
          exec gosu postgres postgres -k /tmp -h '*' -N {{ .Values.connections }} -B 16MB
        ports: [{containerPort: 5432}]
        startupProbe:
          exec: {command: [pg_isready, -h, /tmp, -U, postgres]}
          periodSeconds: 1
          timeoutSeconds: 10
          failureThreshold: 300
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: {{ .Release.Name }}}}]
