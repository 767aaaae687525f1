apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, selector: {app: db}, ports: [{port: 5432, nodePort: 30032}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500M}}}
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeSelector: {kubernetes.io/hostname: $node}
      containers:
      - name: postgres
        image: postgres:18
        env: [{name: PGDATA, value: /data}]
        command: [sh, -ec]
        args:
        # The owner and mode are set only once, so PostgreSQL notices if anything changes them.
        - |
          if [ ! -f /data/PG_VERSION ]; then
            chown postgres:postgres /data
            gosu postgres initdb --auth=trust --data-checksums --wal-segsize=1
            echo 'host all all all trust' >>/data/pg_hba.conf
            echo 'create table rows (id bigint primary key)' | gosu postgres postgres --single
            sync -f /data
          fi
          exec gosu postgres postgres -k /tmp -h '*' -B 16MB
        readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /data}]
