# Valid and invalid workloads, in addition to the Deployments in common.yaml.
apiVersion: v1
kind: ReplicationController
metadata: {name: redis-master}
spec:
  replicas: 2
  template:
    metadata: {labels: {app: redis, role: master}}
    spec: {containers: [{name: master, image: redis, ports: [{containerPort: 6379}]}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: chosen, labels: {tier: a}}
spec:
  minReadySeconds: 5
  selector: {app: a}
  template:
    metadata: {labels: {app: a, version: "1"}}
    spec: {containers: [{name: a, image: a}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: other-labels}
spec:
  replicas: -1
  selector: {app: b}
  template:
    metadata: {labels: {app: a}}
    spec: {restartPolicy: Never, activeDeadlineSeconds: 5, containers: [{name: a, image: a}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: no-template}
spec: {replicas: 1}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: no-labels}
spec: {template: {spec: {containers: [{name: a, image: a}]}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: fluentd, namespace: kube-system, labels: {k8s-app: fluentd-logging}}
spec:
  selector: {matchLabels: {name: fluentd}}
  template:
    metadata: {labels: {name: fluentd}}
    spec:
      tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}]
      containers:
      - name: fluentd
        image: quay.io/fluentd_elasticsearch/fluentd:v5.0.1
        resources: {limits: {memory: 200Mi}, requests: {cpu: 100m, memory: 200Mi}}
        volumeMounts: [{name: varlog, mountPath: /var/log}]
      terminationGracePeriodSeconds: 30
      volumes: [{name: varlog, hostPath: {path: /var/log}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: surging}
spec:
  minReadySeconds: 5
  selector: {matchLabels: {name: a}}
  updateStrategy: {rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}}
  template: {metadata: {labels: {name: a}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: by-hand}
spec:
  selector: {matchLabels: {name: a}}
  updateStrategy: {type: OnDelete}
  template: {metadata: {labels: {name: a}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: both-ways}
spec:
  selector: {matchLabels: {name: b}}
  updateStrategy: {rollingUpdate: {maxSurge: 1}}
  template: {metadata: {labels: {name: a}}, spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: no-way}
spec:
  selector: {}
  updateStrategy: {rollingUpdate: {maxUnavailable: 0}}
  template: {metadata: {labels: {name: a}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: unknown-way}
spec:
  selector: {matchLabels: {name: a}}
  updateStrategy: {type: Recreate}
  revisionHistoryLimit: -1
  template: {metadata: {labels: {name: a}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: ControllerRevision
metadata: {name: agent-1}
revision: 1
data: {spec: {template: {$patch: replace}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: pi}
spec:
  template:
    spec:
      containers: [{name: pi, image: "perl:5.34.0", command: [perl, -Mbignum=bpi, -wle, print bpi(2000)]}]
      restartPolicy: Never
  backoffLimit: 4
---
apiVersion: batch/v1
kind: Job
metadata: {name: queue}
spec:
  parallelism: 3
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 100
  template:
    metadata: {labels: {app: queue}}
    spec: {containers: [{name: c, image: worker}], restartPolicy: OnFailure}
---
apiVersion: batch/v1
kind: Job
metadata: {name: indexed}
spec:
  completions: 10
  parallelism: 3
  completionMode: Indexed
  backoffLimitPerIndex: 1
  maxFailedIndexes: 5
  successPolicy: {rules: [{succeededIndexes: "0,2-3", succeededCount: 1}]}
  podFailurePolicy:
    rules:
    - {action: FailJob, onExitCodes: {containerName: main, operator: In, values: [42]}}
    - {action: Ignore, onPodConditions: [{type: DisruptionTarget}]}
  template:
    spec: {restartPolicy: Never, containers: [{name: main, image: worker}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: wrong}
spec:
  completions: -1
  backoffLimitPerIndex: 1
  successPolicy: {rules: []}
  podReplacementPolicy: Never
  template:
    spec: {containers: [{name: main, image: worker}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: wrong-policies}
spec:
  completions: 3
  completionMode: Indexed
  maxFailedIndexes: 9
  successPolicy: {rules: [{}, {succeededIndexes: "5-2"}, {succeededIndexes: a}, {succeededCount: 7}]}
  podFailurePolicy:
    rules:
    - {action: FailIndex, onExitCodes: {containerName: other, operator: Is, values: [3, 1, 1]}}
    - {action: Ignore}
    - {onPodConditions: [{type: "a b", status: Maybe}], onExitCodes: {operator: In, values: [0]}}
  template:
    spec: {restartPolicy: OnFailure, containers: [{name: main, image: worker}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: own-selector}
spec:
  manualSelector: true
  selector: {matchLabels: {app: a}}
  template:
    metadata: {labels: {app: b}}
    spec: {restartPolicy: Never, containers: [{name: main, image: worker}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: foreign-selector}
spec:
  selector: {matchLabels: {app: a}}
  template:
    metadata: {labels: {app: a}}
    spec: {restartPolicy: Sometimes, containers: [{name: main, image: worker}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: nginx}}
  serviceName: nginx
  replicas: 3
  minReadySeconds: 10
  template:
    metadata: {labels: {app: nginx}}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
      - name: nginx
        image: registry.k8s.io/nginx-slim:0.24
        ports: [{containerPort: 80, name: web}]
        volumeMounts: [{name: www, mountPath: /usr/share/nginx/html}]
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: www}
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: my-storage-class
      resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: parallel}
spec:
  selector: {matchLabels: {app: a}}
  podManagementPolicy: Parallel
  ordinals: {start: 5}
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
  updateStrategy: {rollingUpdate: {partition: 2, maxUnavailable: 50%}}
  template: {metadata: {labels: {app: a}}, spec: {containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: wrong}
spec:
  selector: {matchLabels: {app: b}}
  serviceName: A.b
  replicas: -1
  podManagementPolicy: Slow
  ordinals: {start: -1}
  persistentVolumeClaimRetentionPolicy: {whenScaled: Keep}
  updateStrategy: {type: OnDelete, rollingUpdate: {partition: 2}}
  template: {metadata: {labels: {app: a}}, spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: dotted.name}
spec:
  selector: {matchLabels: {app: a}}
  updateStrategy: {rollingUpdate: {maxUnavailable: 0}}
  template:
    metadata: {labels: {app: a}}
    spec: {containers: [{name: a, image: a, volumeMounts: [{name: none, mountPath: /a}]}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: hello}
spec:
  schedule: "*/5 8-18/2 ? JAN,mar-jun mon"
  timeZone: Europe/Zurich
  jobTemplate:
    spec:
      template:
        spec: {restartPolicy: OnFailure, containers: [{name: hello, image: "busybox:1.28"}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: every}
spec:
  schedule: "@every 1h30m"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 100
  jobTemplate:
    metadata: {labels: {a: b}}
    spec:
      ttlSecondsAfterFinished: 5
      template: {spec: {restartPolicy: Never, containers: [{name: hello, image: "busybox:1.28"}]}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: a-name-that-is-longer-than-what-its-jobs-leave-room-for}
spec:
  schedule: "60 * * * *"
  timeZone: Europe/Atlantis
  concurrencyPolicy: Never
  failedJobsHistoryLimit: -1
  jobTemplate:
    spec:
      selector: {matchLabels: {a: b}}
      manualSelector: true
      backoffLimit: -1
      template: {spec: {containers: [{name: hello, image: "busybox:1.28"}]}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: own-zone}
spec:
  schedule: "TZ=UTC 0 0 * * *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: four-fields}
spec:
  schedule: "0 0 * *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: everybody}
spec: {minAvailable: 100%, selector: {}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: nobody}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: both}
spec:
  minAvailable: 101%
  maxUnavailable: -1
  selector: {matchLabels: {"a b": "c d"}, matchExpressions: [{key: a, operator: In}]}
  unhealthyPodEvictionPolicy: Never
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: words}
spec: {minAvailable: half, selector: {matchLabels: {a: b}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: Any_Name}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: a}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: only-by-hand}
spec:
  schedule: "0 0 31 2 *"
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: indexes-without-end}
spec:
  schedule: "@daily"
  jobTemplate:
    spec:
      completionMode: Indexed
      managedBy: somebody
      template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: range-of-one}
spec:
  completions: 3
  completionMode: Indexed
  successPolicy: {rules: [{succeededIndexes: 1-1}]}
  template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: selects-wrongly}
spec:
  selector: {matchExpressions: [{key: a, operator: Is}]}
  template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: by-hand-with-surge}
spec:
  selector: {matchLabels: {name: a}}
  updateStrategy: {type: OnDelete, rollingUpdate: {maxSurge: 25%}}
  template:
    metadata: {labels: {name: a}}
    spec: {containers: [{name: a, image: " ", resources: {limits: {cpu: 1u, memory: 0.5}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: no-image-yet}
spec: {containers: [{name: a, image: " "}]}
