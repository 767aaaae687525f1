"""The default RBAC roles and bindings, as tables that `defaults` parses.

They mirror Kubernetes' plugin/pkg/auth/authorizer/rbac/bootstrappolicy. They also cover PodGroups,
which Kubernetes disables by default, and the metrics API, whose role normally comes with
metrics-server, because Holdfast supports both. Features add their roles through `access.plugins`.

An unindented line names a role. After the name, `> other` adds the role's rules to the aggregated
role `other`, and `<` marks the role itself as aggregated. Each indented line below it is one rule:

    VERBS API-GROUPS: RESOURCES [= RESOURCE-NAMES]
    VERBS URLS

"read" stands for get, list and watch, and "write" for all verbs that modify objects. "core" is the
core API group. A line that is indented by eight spaces continues the previous line.

Pure module: no I/O, clock or randomness.
"""

CORE_ROLES = """
admin <
cluster-admin
    * *: *
    * *
edit > admin <
system:aggregate-to-admin > admin
    create authorization.k8s.io: localsubjectaccessreviews
    read,write rbac.authorization.k8s.io: rolebindings roles
system:aggregate-to-edit > edit
    read core: pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy
    impersonate core: serviceaccounts
    write core: pods pods/attach pods/exec pods/portforward pods/proxy
    create core: pods/eviction
    write core: configmaps persistentvolumeclaims replicationcontrollers
        replicationcontrollers/scale secrets serviceaccounts services services/proxy
    create core: serviceaccounts/token
    write core,events.k8s.io: events
    write apps: daemonsets deployments deployments/rollback deployments/scale replicasets
        replicasets/scale statefulsets statefulsets/scale
    write autoscaling: horizontalpodautoscalers
    write batch: cronjobs jobs
    write extensions: daemonsets deployments deployments/rollback deployments/scale ingresses
        networkpolicies replicasets replicasets/scale replicationcontrollers/scale
    write policy: poddisruptionbudgets
    write networking.k8s.io: ingresses networkpolicies
    read,write coordination.k8s.io: leases
    write resource.k8s.io: resourceclaims resourceclaimtemplates
    write scheduling.k8s.io: podgroups workloads
system:aggregate-to-view > view
    read core: configmaps endpoints persistentvolumeclaims persistentvolumeclaims/status pods
        replicationcontrollers replicationcontrollers/scale serviceaccounts services
        services/status
    read core: bindings limitranges namespaces/status pods/log pods/status
        replicationcontrollers/status resourcequotas resourcequotas/status
    read core: namespaces
    read core,events.k8s.io: events
    read discovery.k8s.io: endpointslices
    read apps: controllerrevisions daemonsets daemonsets/status deployments deployments/scale
        deployments/status replicasets replicasets/scale replicasets/status statefulsets
        statefulsets/scale statefulsets/status
    read autoscaling: horizontalpodautoscalers horizontalpodautoscalers/status
    read batch: cronjobs cronjobs/status jobs jobs/status
    read extensions: daemonsets daemonsets/status deployments deployments/scale
        deployments/status ingresses ingresses/status networkpolicies replicasets
        replicasets/scale replicasets/status replicationcontrollers/scale
    read policy: poddisruptionbudgets poddisruptionbudgets/status
    read networking.k8s.io: ingresses ingresses/status networkpolicies
    read resource.k8s.io: resourceclaims resourceclaims/status resourceclaimtemplates
    read scheduling.k8s.io: podgroups podgroups/status workloads
system:aggregated-metrics-reader > view
    read metrics.k8s.io: nodes pods
system:auth-delegator
    create authentication.k8s.io: tokenreviews
    create authorization.k8s.io: subjectaccessreviews
system:basic-user
    create authorization.k8s.io: selfsubjectaccessreviews selfsubjectrulesreviews
    create authentication.k8s.io: selfsubjectreviews
system:certificates.k8s.io:certificatesigningrequests:nodeclient
    create certificates.k8s.io: certificatesigningrequests/nodeclient
system:certificates.k8s.io:certificatesigningrequests:selfnodeclient
    create certificates.k8s.io: certificatesigningrequests/selfnodeclient
system:certificates.k8s.io:kube-apiserver-client-approver
    approve certificates.k8s.io: signers = kubernetes.io/kube-apiserver-client
system:certificates.k8s.io:kube-apiserver-client-kubelet-approver
    approve certificates.k8s.io: signers = kubernetes.io/kube-apiserver-client-kubelet
system:certificates.k8s.io:kubelet-serving-approver
    approve certificates.k8s.io: signers = kubernetes.io/kubelet-serving
system:certificates.k8s.io:legacy-unknown-approver
    approve certificates.k8s.io: signers = kubernetes.io/legacy-unknown
system:discovery
    get /api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version
        /version/
system:heapster
    read core: events namespaces nodes pods
    read extensions: deployments
system:kube-aggregator
    read core: endpoints services
system:kube-controller-manager
    create,patch,update core,events.k8s.io: events
    create coordination.k8s.io: leases
    get,update coordination.k8s.io: leases = kube-controller-manager
    create core: secrets serviceaccounts
    delete core: secrets
    get core: configmaps namespaces secrets serviceaccounts
    update core: secrets serviceaccounts
    create authentication.k8s.io: tokenreviews
    create authorization.k8s.io: subjectaccessreviews
    list,watch *: *
    create core: serviceaccounts/token
system:kube-dns
    list,watch core: endpoints services
system:kube-scheduler
    create,patch,update core,events.k8s.io: events
    create coordination.k8s.io: leases
    read,update coordination.k8s.io: leases = kube-scheduler
    read,write coordination.k8s.io: leasecandidates
    read core: nodes
    read,delete core: pods
    create core: bindings pods/binding
    patch,update core: pods/status
    read core: replicationcontrollers services
    read apps,extensions: replicasets
    read apps: statefulsets
    read policy: poddisruptionbudgets
    read core: persistentvolumeclaims persistentvolumes
    create authentication.k8s.io: tokenreviews
    create authorization.k8s.io: subjectaccessreviews
    read storage.k8s.io: csinodes
    read storage.k8s.io: volumeattachments
    read core: namespaces
    read storage.k8s.io: csidrivers
    read storage.k8s.io: csistoragecapacities
    read resource.k8s.io: deviceclasses
    read,patch,update resource.k8s.io: resourceclaims
    read,patch,update resource.k8s.io: resourceclaims/status
    update core: pods/finalizers
    read resource.k8s.io: resourceslices
    create,delete resource.k8s.io: resourceclaims
    patch,update resource.k8s.io: resourceclaims/binding
system:kubelet-api-admin
    read core: nodes
    proxy core: nodes
    * core: nodes/log nodes/metrics nodes/proxy nodes/stats
    * core: nodes/configz nodes/healthz nodes/pods
system:monitoring
    get /flagz /healthz /healthz/* /livez /livez/* /metrics /metrics/slis /readyz /readyz/*
        /statusz
    get core: nodes/metrics
system:node
    create authentication.k8s.io: tokenreviews
    create authorization.k8s.io: localsubjectaccessreviews subjectaccessreviews
    read core: services
    read,create core: nodes
    patch,update core: nodes/status
    patch,update core: nodes
    create,patch,update core,events.k8s.io: events
    read core: pods
    create,delete core: pods
    patch,update core: pods/status
    create core: pods/eviction
    read core: configmaps secrets
    get core: persistentvolumeclaims persistentvolumes
    get core: endpoints
    read,create certificates.k8s.io: certificatesigningrequests
    create,delete,get,patch,update coordination.k8s.io: leases
    get storage.k8s.io: volumeattachments
    create core: serviceaccounts/token
    get,patch,update core: persistentvolumeclaims/status
    read storage.k8s.io: csidrivers
    create,delete,get,patch,update storage.k8s.io: csinodes
    read node.k8s.io: runtimeclasses
    get resource.k8s.io: resourceclaims
    deletecollection resource.k8s.io: resourceslices
    get core: serviceaccounts
system:node-bootstrapper
    read,create certificates.k8s.io: certificatesigningrequests
system:node-problem-detector
    get core: nodes
    patch core: nodes/status
    create,patch,update core,events.k8s.io: events
system:node-proxier
    list,watch core: endpoints services
    read core: nodes
    create,patch,update core,events.k8s.io: events
    list,watch networking.k8s.io: servicecidrs
    list,watch discovery.k8s.io: endpointslices
system:persistent-volume-provisioner
    read,create,delete core: persistentvolumes
    read,update core: persistentvolumeclaims
    read storage.k8s.io: storageclasses
    watch core: events
    create,patch,update core,events.k8s.io: events
system:public-info-viewer
    get /healthz /livez /readyz /version /version/
system:service-account-issuer-discovery
    get /.well-known/openid-configuration /.well-known/openid-configuration/ /openid/v1/jwks
        /openid/v1/jwks/
system:volume-scheduler
    read,patch,update core: persistentvolumes
    read storage.k8s.io: storageclasses
    read,patch,update core: persistentvolumeclaims
view > edit <
"""

CORE_BINDINGS = """
cluster-admin group system:masters
system:basic-user group system:authenticated
system:discovery group system:authenticated
system:kube-controller-manager user system:kube-controller-manager
system:kube-dns account kube-dns
system:kube-scheduler user system:kube-scheduler
system:monitoring group system:monitoring
system:node
system:node-proxier user system:kube-proxy
system:public-info-viewer group system:authenticated group system:unauthenticated
system:service-account-issuer-discovery group system:serviceaccounts
system:volume-scheduler user system:kube-scheduler
"""
"""The ClusterRoleBindings. Each line is the name of both the binding and its role, then pairs of
subject kind and name. The kind "account" is a service account in kube-system."""

LOCAL_ROLES = """
kube-public/system:controller:bootstrap-signer
    read core: configmaps
    update core: configmaps = cluster-info
    create,patch,update core,events.k8s.io: events
kube-system/extension-apiserver-authentication-reader
    read core: configmaps = extension-apiserver-authentication
kube-system/system:controller:bootstrap-signer
    read core: secrets
kube-system/system:controller:cloud-provider
    create,read core: configmaps
kube-system/system:controller:token-cleaner
    read,delete core: secrets
    create,patch,update core,events.k8s.io: events
kube-system/system::leader-locking-kube-controller-manager
    read,create,update coordination.k8s.io: leases leasecandidates
kube-system/system::leader-locking-kube-scheduler
    read,create,update coordination.k8s.io: leases leasecandidates
"""
"""The namespaced Roles."""

LOCAL_BINDINGS = """
kube-public/system:controller:bootstrap-signer account bootstrap-signer
kube-system/system::extension-apiserver-authentication-reader user system:kube-controller-manager
        user system:kube-scheduler
kube-system/system:controller:bootstrap-signer account bootstrap-signer
kube-system/system:controller:cloud-provider account cloud-provider
kube-system/system:controller:token-cleaner account token-cleaner
kube-system/system::leader-locking-kube-controller-manager user system:kube-controller-manager
        account kube-controller-manager account leader-election-controller
kube-system/system::leader-locking-kube-scheduler user system:kube-scheduler account kube-scheduler
"""
"""The namespaced RoleBindings. Each line is NAMESPACE/NAME, then pairs of subject kind and name."""
