# What runs while chaos goes on: a Deployment that is asked through its Service, a StatefulSet whose
# members are looked for on every machine, and a crowd that wants more than the machines have, so that
# each fault leaves somebody waiting for room. A second StatefulSet keeps data on claims.
# Every container carries a mark, its pod's name and its uid in its arguments, for load/census.py.
apiVersion: v1
kind: Namespace
metadata:
  name: chaos
---
# Every pod is isolated in both directions, so each one starts only once its rules are in force, and
# each request to the Service passes a policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: isolate
  namespace: chaos
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {}}]
  egress:
    - to: [{podSelector: {}}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: allow-web
  namespace: chaos
spec:
  podSelector:
    matchLabels:
      app: chaos-web
  ingress:
    - ports: [{port: 8080}]
---
apiVersion: v1
kind: Service
metadata:
  name: chaos-web
  namespace: chaos
spec:
  selector:
    app: chaos-web
  ports:
    - name: direct
      port: 80
      targetPort: 8080
    - name: gateway
      port: 81
      targetPort: 8081
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: chaos-web
  namespace: chaos
spec:
  replicas: 4
  selector:
    matchLabels:
      app: chaos-web
  template:
    metadata:
      labels:
        app: chaos-web
    spec:
      containers:
        - name: web
          image: localhost/holdfast-demo:1
          # As the image does, but it serves on for longer after SIGTERM: until the last proxy on a
          # busy machine has heard of it.
          command:
            - sh
            - -c
            - |
              mkdir -p /tmp/www && hostname >/tmp/www/index.html
              httpd -p 8081 -h /tmp/www # returns once it listens, so one probe covers both ports
              httpd -f -p 8080 -h /tmp/www &
              trap 'sleep 5; exit 0' TERM
              wait
            - holdfast-chaos-pod
            - $(NAME)
            - $(UID)
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          readinessProbe:
            httpGet:
              path: /
              port: 8080
            periodSeconds: 1
          resources:
            requests:
              # The probers of three nodes make it use 10 to 15m. With a request that low, it waits
              # for the CPU whenever other pods start on a busy machine.
              cpu: 100m
              memory: 16Mi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: crowd
  namespace: chaos
spec:
  selector:
    matchLabels:
      app: crowd
  template:
    metadata:
      labels:
        app: crowd
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: crowd
          image: localhost/holdfast-demo:1
          command: [sh, -c, "sleep 2147483 & wait", holdfast-chaos-pod, $(NAME), $(UID)]
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          resources:
            requests:
              cpu: 10m
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: member
  namespace: chaos
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: member
  template:
    metadata:
      labels:
        app: member
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: member
          image: localhost/holdfast-demo:1
          # Who it is stands in its arguments, where load/census.py reads it.
          command:
            - sh
            - -c
            - trap 'exit 0' TERM; sleep 2147483 & wait
            - holdfast-chaos-member
            - $(NAME)
            - $(UID)
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: database
  namespace: chaos
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: database
  template:
    metadata:
      labels:
        app: database
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: database
          image: localhost/holdfast-demo:1
          # Like a database, it initializes an empty volume: with a random ID, which it flushes to
          # disk and then shows in its arguments. It exits if the ID vanishes while it runs.
          command:
            - sh
            - -ec
            - |
              [ -s /data/id ] || cat /proc/sys/kernel/random/uuid >/data/id
              sync /data/id /data
              read -r id </data/id
              exec sh -c '
                trap "exit 0" TERM
                while read -r id </data/id && [ "$id" = "$3" ]; do sleep 5 & wait; done
                exit 1' holdfast-chaos-pod "$NAME" "$UID" "$id"
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Mi
