apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: least}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}
  maxReplicas: 3
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: careful}
spec:
  scaleTargetRef: {kind: ReplicationController, name: old}
  maxReplicas: 3
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 60
      tolerance: 50m
      policies: [{type: Pods, value: 1, periodSeconds: 60}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: as-always}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 3
  behavior: {}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: sleeper}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 0
  maxReplicas: 3
  metrics:
    - type: External
      external:
        metric: {name: queue_messages_ready, selector: {matchLabels: {queue: worker_tasks}}}
        target: {type: AverageValue, averageValue: "30"}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: sleeps-on-cpu}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 0
  maxReplicas: 3
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: bounds}
spec:
  scaleTargetRef: {apiVersion: v1, kind: Deployment, name: "a/b"}
  minReplicas: -1
  maxReplicas: -2
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: nothing}
spec:
  scaleTargetRef: {apiVersion: a/b/c, kind: "", name: ..}
  minReplicas: 3
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: rules}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 3
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 3601
      selectPolicy: Most
      tolerance: "-1"
      policies: [{type: Share, value: 0, periodSeconds: 0}, {type: Pods, value: 1, periodSeconds: 1801}]
    scaleDown: {stabilizationWindowSeconds: -1, selectPolicy: Disabled}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: sources}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 3
  metrics:
    - {}
    - type: Wish
    - type: Pods
    - type: Pods
      resource: {name: cpu, target: {type: Utilization, averageUtilization: 0}}
    - type: Resource
      resource: {target: {type: Share, averageUtilization: 10, averageValue: "0"}}
      external: {metric: {name: a}, target: {type: Value, value: "1"}}
    - type: ContainerResource
      containerResource: {name: gpu, container: a_b, target: {type: Utilization}}
    - type: ContainerResource
      containerResource: {target: {}}
    - type: Object
      object: {describedObject: {kind: Service, name: web}, metric: {name: "a/b"}, target: {type: Value}}
    - type: Object
      object: {describedObject: {apiVersion: v1, kind: Service, name: web}, metric: {name: a}, target: {type: Value, value: "1", averageValue: "1"}}
    - type: External
      external: {metric: {name: ""}, target: {type: Value, value: "1", averageValue: "1"}}
    - type: Pods
      pods: {metric: {name: a}, target: {type: AverageValue, value: "1"}}
