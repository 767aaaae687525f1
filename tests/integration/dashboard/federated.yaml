# The objects of the coordinator in test_backups_and_federation.py.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: team}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: tenant, namespace: team}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: stranger, namespace: team}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: tenant, namespace: team}
    roleRef: {kind: ClusterRole, name: edit}
    subjects: [{kind: ServiceAccount, name: tenant, namespace: team}]
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: unused, namespace: team}
    spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: data, namespace: default}
    spec: *claim
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: old-data, namespace: default}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 1Mi}}
      dataSourceRef: {apiGroup: holdfast.dev, kind: Backup, name: expired}
  - apiVersion: v1
    kind: Pod
    metadata: {name: db, namespace: default}
    spec:
      nodeSelector: {kubernetes.io/hostname: node-0}
      containers: [{name: main, image: db, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  - apiVersion: holdfast.dev/v1
    kind: BackupSchedule
    metadata: {name: yearly}
    spec:
      schedule: "@yearly"
      template:
        repository: main
        namespaces: [team]
        hooks: [{name: flush, selector: {matchLabels: {app: none}}, before: [sync]}]
  - apiVersion: holdfast.dev/v1
    kind: BackupRepository
    metadata: {name: offsite}
    spec: {url: /nonexistent/backups, readOnly: true, secretRef: {namespace: default, name: lost}}
  - apiVersion: holdfast.dev/v1
    kind: VolumeMove
    metadata: {name: astray, namespace: default}
    spec: {claimName: nothing}
  - apiVersion: v1
    kind: Namespace
    metadata: {name: shop-templates, labels: {holdfast.dev/templates-for: shop}}
  - apiVersion: holdfast.dev/v1
    kind: Placement
    metadata: {name: shop, namespace: shop-templates}
    spec: {selector: {matchLabels: {app: web}}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: &web {name: web, namespace: shop-templates, labels: {app: web}}
    spec:
      replicas: 4
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec: {containers: [{name: main, image: web}]}
  - {apiVersion: v1, kind: Service, metadata: *web, spec: {selector: {app: web}, ports: [{port: 80}]}}
  - {apiVersion: multicluster.x-k8s.io/v1beta1, kind: ServiceExport, metadata: *web}
  - apiVersion: holdfast.dev/v1
    kind: Placement
    metadata: {name: nowhere, namespace: shop-templates}
    spec:
      selector: {matchLabels: {app: other}}
      clusters: [{selector: {matchLabels: {site: moon}}}]
