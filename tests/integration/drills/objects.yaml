# A team, a site behind a Gateway, and an application that needs a Secret and a finished Job.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: team}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: User, name: jane}]
---
apiVersion: v1
kind: Secret
metadata: {name: wiki}
stringData: {TOKEN: example}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "localhost/holdfast-demo:1", command: ["true"]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki, annotations: {holdfast.dev/depends-on: job/migrate}}
spec:
  selector: {matchLabels: {app: wiki}}
  template:
    metadata: {labels: {app: wiki}}
    spec:
      containers:
      - {name: wiki, image: "localhost/holdfast-demo:1", envFrom: [{secretRef: {name: wiki}}]}
---
apiVersion: v1
kind: Service
metadata: {name: wiki}
spec: {selector: {app: wiki}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: wiki}
spec: {gatewayClassName: holdfast, listeners: [{name: http, protocol: HTTP, port: 8088}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: wiki}
spec: {parentRefs: [{name: wiki}], rules: [{backendRefs: [{name: wiki, port: 80}]}]}
