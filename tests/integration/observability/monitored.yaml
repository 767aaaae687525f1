# One object of each kind that dashboards count, and pods with everyday problems.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: important}
value: 10
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: throttled}
spec:
  selector: {matchLabels: {app: throttled}}
  template:
    metadata: {labels: {app: throttled}}
    spec:
      priorityClassName: important
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command: [sh, -c, "while :; do :; done"]
        resources:
          requests: {cpu: 10m, memory: 16Mi}
          limits: {cpu: 50m, memory: 64Mi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database}
spec:
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 10Mi}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: crashing}
spec:
  selector: {matchLabels: {app: crashing}}
  template:
    metadata: {labels: {app: crashing}}
    spec:
      containers: [{name: main, image: "localhost/holdfast-demo:1", command: [sh, -c, exit 1]}]
---
apiVersion: v1
kind: Pod
metadata: {name: unschedulable}
spec:
  nodeSelector: {disk: missing}
  containers: [{name: main, image: "localhost/holdfast-demo:1"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "localhost/holdfast-demo:1", command: [sh, -c, exit 0]}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec:
  schedule: "0 3 * * *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: main, image: "localhost/holdfast-demo:1"}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: throttled}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: throttled}
  maxReplicas: 1
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: database}
spec:
  selector: {matchLabels: {app: database}}
  maxUnavailable: 1
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec:
  selector: {app: database}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: database}
spec:
  ingressClassName: other
  defaultBackend: {service: {name: database, port: {number: 80}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: database}
spec:
  podSelector: {matchLabels: {app: database}}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: pods}
spec:
  hard: {pods: "20"}
---
apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {password: not-in-the-metrics}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: exported}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: imported}
spec: {type: ClusterSetIP, ports: [{port: 80}]}
