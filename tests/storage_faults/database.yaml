apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      storageClassName: replicated
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 400Mi}}
  template:
    metadata: {labels: {app: db}}
    spec:
      tolerations: $tolerations
      containers:
      - name: postgres
        image: postgres:18
        env:
        - {name: PGDATA, value: /data/pg}
        - {name: PGHOST, value: /tmp}
        - {name: PGUSER, value: postgres}
        command: [sh, -ec]
        args:
        - |
          if [ ! -d /data/pg ]; then
            gosu postgres initdb --auth=trust --data-checksums --wal-segsize=1 --no-sync
            echo 'host all all all trust' >>/data/pg/pg_hba.conf
            echo 'create table rows (id bigint primary key, digest text unique)' |
              gosu postgres postgres --single
            sync -f /data
          fi
          exec gosu postgres postgres -k /tmp -h '*' -B 16MB --max-wal-size=16MB \
            --recovery-init-sync-method=syncfs
        # Unlike a Service, a host port still leads to a pod that has been replaced.
        ports: [{containerPort: 5432, hostPort: 5432}]
        lifecycle: {preStop: {exec: {command: [kill, -INT, "1"]}}}
        readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /data}]
