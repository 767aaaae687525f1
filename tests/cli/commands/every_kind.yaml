# One object of every kind that is stored, for test_every_kind.py. None of them affects the others.
- {kind: Namespace}
- {kind: Pod, spec: &pod {containers: &containers [{name: main, image: demo}]}}
- kind: ReplicationController
  spec: {template: {metadata: {labels: {app: controller}}, spec: *pod}}
- {kind: Service, spec: {selector: {app: web}, ports: [{port: 80}]}}
- {kind: Node}
- {kind: ConfigMap, data: {a: b}}
- {kind: Secret, stringData: {password: open-sesame}}
- {kind: ServiceAccount}
- {kind: Event, involvedObject: {kind: Pod, name: sample, namespace: default}, reason: Test}
- kind: PersistentVolume
  spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], hostPath: {path: /nowhere}}
- kind: PersistentVolumeClaim
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- {kind: LimitRange, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Ti}}]}}
- {kind: ResourceQuota, spec: {hard: {pods: "100"}}}
- {kind: Endpoints, metadata: {name: manual}, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]}
- {kind: PodTemplate, template: {spec: *pod}}
- kind: Deployment
  spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: *pod}}
- kind: ReplicaSet
  spec: {selector: {matchLabels: {app: set}}, template: {metadata: {labels: {app: set}}, spec: *pod}}
- kind: StatefulSet
  spec: {selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: *pod}}
- kind: DaemonSet
  spec: {selector: {matchLabels: {app: agent}}, template: {metadata: {labels: {app: agent}}, spec: *pod}}
- {kind: ControllerRevision, revision: 1, data: {a: b}}
- {kind: Job, spec: &job {template: {spec: {restartPolicy: Never, containers: *containers}}}}
- {kind: CronJob, spec: {schedule: "0 3 1 1 *", jobTemplate: {spec: *job}}}
- {kind: Application, spec: {name: sample-app, services: [{name: sample-app, image: web, replicas: 0}]}}
- {kind: ApplicationRelease, spec: {application: missing, undo: {target: 1}}}
- {kind: ServiceLevelObjective, spec: {percent: 99.9, latency: 200ms, selector: {app: web}}}
- kind: HorizontalPodAutoscaler
  spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: sample}}
- {kind: Machine}  # It lasts because there is a Node of its name.
- {kind: MaintenanceWindow, spec: {start: "03:00"}}
- {kind: PodDisruptionBudget, spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}}
- {kind: VolumeMove, spec: {claimName: missing}}
- {kind: Operation, spec: {podNames: [missing], signal: SIGHUP}}
- {kind: BackupRepository, spec: {url: /missing, readOnly: true, secretRef: {namespace: default, name: missing}}}
- {kind: BackupSchedule, spec: {schedule: "@yearly", template: {repository: missing}}}
- {kind: Backup, spec: {repository: missing, retrySeconds: 0}}
- kind: ClusterUpgrade
  metadata: {name: upgrade-1}
  spec:
    {clusterID: other, release: 0.4.0, dataFormat: 999, packages: [{architecture: amd64, sha256: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}]}
- {kind: NamespaceAlert, spec: {key: "a"}}
- {kind: ClusterAlert, spec: {key: "a"}}
- {kind: AlertReceiver, spec: {secretName: "missing"}}
- {kind: ClusterAlertReceiver, spec: {secretName: "missing"}}
- {kind: AlertSilence, spec: {endTime: "2100-01-01T00:00:00Z"}}
- {kind: ClusterAlertSilence, spec: {endTime: "2100-01-01T00:00:00Z"}}
- {kind: AlertConfiguration, metadata: {name: default}, spec: {burst: 5}}
- {kind: Standby, spec: {repository: missing}}
- {kind: PriorityClass, value: 5}
- {kind: PodGroup, spec: {schedulingPolicy: {gang: {minCount: 2}}}}
- {kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}]}
- {kind: PeerNode, spec: {member: west, nodeName: node-1}}
- {kind: Lease, spec: {holderIdentity: somebody}}
- kind: Ingress
  spec:
    ingressClassName: sample
    tls: [{secretName: missing}]
    rules:
    - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: sample, port: {number: 81}}}}]}
- {kind: IngressClass, spec: {controller: example.com/ingress}}
- kind: NetworkPolicy
  spec:
    podSelector: {matchLabels: {app: isolated}}
    ingress: [{from: [{podSelector: {}}, {ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: http}]}]
- {kind: IPAddress, metadata: {name: 192.0.2.7}, spec: {parentRef: {resource: things, name: one}}}
- {kind: ServiceCIDR, spec: {cidrs: [192.0.2.0/24]}}
- {kind: Role, rules: &rules [{apiGroups: [""], resources: [pods], verbs: [get]}]}
- {kind: RoleBinding, roleRef: {kind: Role, name: sample}}
- {kind: ClusterRole, rules: *rules}
- {kind: ClusterRoleBinding, roleRef: {kind: ClusterRole, name: sample}}
- {kind: CertificateSigningRequest, spec: {signerName: example.com/signer, usages: [client auth]}}
- {kind: APIService, metadata: {name: v1.local.example.com}, spec: {group: local.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 1}}
- {kind: ValidatingWebhookConfiguration}
- {kind: MutatingWebhookConfiguration}
- kind: ValidatingAdmissionPolicy
  spec:
    matchConstraints: &nothing
      resourceRules: [{apiGroups: [example.org], apiVersions: [v1], operations: [CREATE], resources: [things]}]
    validations: [{expression: "true"}]
- {kind: ValidatingAdmissionPolicyBinding, spec: {policyName: sample, validationActions: [Deny]}}
- kind: MutatingAdmissionPolicy
  spec:
    matchConstraints: *nothing
    reinvocationPolicy: Never
    mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/spec"}]'}}]
- {kind: MutatingAdmissionPolicyBinding, spec: {policyName: sample}}
- {kind: StorageClass, provisioner: example.com/disks}
- kind: VolumeAttachment
  spec: {attacher: disks.example.com, nodeName: sample, source: {persistentVolumeName: other}}
- {kind: VolumeAttributesClass, driverName: disks.example.com, parameters: {speed: high}}
- {kind: CSIDriver, spec: {}}
- {kind: CSINode, spec: {drivers: []}}
- {kind: CSIStorageCapacity, storageClassName: sample}
- kind: StoredImage
  spec: {image: "holdfast.internal/a:1", blobs: [{digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000", mediaType: application/vnd.oci.image.manifest.v1+json}]}
- kind: NodePool
  spec: {maxSize: 0, price: 1$/h, allocatable: {cpu: "1", memory: 1Gi}, provider: {command: {name: absent}}}
- {kind: RuntimeClass, handler: runc}
- {kind: FlowSchema, spec: {priorityLevelConfiguration: {name: sample}}}
- {kind: PriorityLevelConfiguration, spec: {type: Limited, limited: {limitResponse: {type: Reject}}}}
- {kind: DeviceClass, spec: {}}
- {kind: ResourceClaim, spec: &devices {devices: {requests: [{name: one, exactly: {deviceClassName: sample}}]}}}
- {kind: ResourceClaimTemplate, spec: {spec: *devices}}
- kind: ResourceSlice
  spec: {driver: gpu.example.com, allNodes: true, pool: {name: one, generation: 1, resourceSliceCount: 1}}
