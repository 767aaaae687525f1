# The descriptions for annotation_reference.py. A row has its keys, and then its cells separated by
# " | ". A key that ends in "*" is a prefix in the code.
sections:
  - title: Holdfast's annotations
    text: These have the prefix `holdfast.dev/`.
    prefix: holdfast.dev/
    rows:
      accept-data-loss: Claim | `true` lets the node recreate a [lost volume](../guides/storage.md) empty, once.
      lost-storage-pool: StoragePool, Node | The UID of a pool that was [declared lost](../guides/pool-recovery.md#the-pool-is-lost). The pool can be deleted with its volumes, and a node erases its part when it returns.
      repair-after-snapshot: Claim | The VolumeSnapshot after which its next mount [repairs its file system](../guides/pool-recovery.md#a-file-system-is-damaged).
      former-storage-classes: Claim | The classes from which it was [moved](volumes.md#changing-the-class). An update that names one of them keeps the present class.
      adopted-by: NodePool | The ID of a restored cluster that takes over its [machines](node-pools.md#failures-and-restores).
      auto-rollback: Workload | `true` undoes a [rollout](../guides/rollouts.md) that fails.
      backup: Claim, Namespace | `false` leaves a claim's data out of [backups](../guides/backup.md), or declares that a namespace needs none. On `kube-system`, it covers the cluster.
      canary-steps: Workload | A [canary's](../guides/rollouts.md) shares of the requests and their durations, such as `5%:30s, 25%:manual`.
      certificate-issuer: Ingress, Gateway | The issuer of its [certificates](../guides/certificates.md).
      challenge-service: Ingress | The Service whose port 80 gets the [HTTP-01 challenges](ingress.md#backends-with-their-own-https) that are not the gateway's own.
      send-server-name: Ingress | `true` sends the host to [HTTPS backends](ingress.md#backends-with-their-own-https) in the TLS handshake.
      colocate-with: Claim | The claims whose volumes must be [on the same node](../guides/compose.md).
      compression: Ingress, HTTPRoute | `true` [compresses](ingress.md#compression) text responses.
      maintenance: Ingress, HTTPRoute | `true` answers requests with 503 and the [maintenance page](../guides/gateway.md#maintenance).
      maintenance-allow: Ingress, HTTPRoute | The addresses and CIDR ranges that are served as usual during maintenance.
      cordoned-for: Node | `reboot` while a [reboot](../guides/machines.md#reboots) has cordoned it. Remove it to keep the cordon afterwards.
      rewind-acknowledged: Namespace `kube-system` | The revision to which the cluster [went back](../guides/repair.md#restoring-a-providers-snapshot). It ends that notice.
      skip-probes: Node | The [probes](networking.md#probes) that its firewall blocks on purpose, such as `gateway,host-ports`.
      cost: Node | Its [price](../guides/monitoring.md#prices-and-cost), such as `0.12$/h`.
      delete-data: Backup | `true` allows deleting a completed [backup](../guides/backup.md) with its data.
      depends-on: Workload | The [objects that its pods wait for](dependencies.md), such as `service/db, job/migrate`.
      dns-aliases: Service | More [DNS names](services.md#dns) in its namespace.
      dns-forward: Service `kube-system/kube-dns` | The [DNS servers](services.md#dns) for some domains.
      dns-hostnames: Service | With `true`, the [host names with placeholders](swarm.md#names-and-networks) of its pods resolve.
      egress-domains: NetworkPolicy | The [DNS names](network-policy.md#egress-by-dns-name) that its pods may reach.
      external-ip-ranges: Namespace `kube-system` | The addresses that [Services](../guides/services.md) may use as external IPs.
      erase-on-delete: Claim | `true` erases its built-in volume with it, instead of keeping a [deleted volume](../guides/storage.md#deleted-volumes).
      backup-excluded-paths: Namespace, workload, pod template | The [host and NFS paths](../guides/backup.md#data-in-host-paths) that hold nothing to save, separated by commas.
      tier: NetworkPolicy | `Baseline` makes it the namespace's [default](network-policy.md#baseline-policies).
      ignore-annotations: Ingress, HTTPRoute, GRPCRoute | The [annotations of other controllers](ingress.md#other-controllers-annotations) that protect nothing, separated by commas.
      extra-create-metadata: CSIDriver | `false` keeps the claim's name out of the [driver's](csi.md) parameters.
      first-request: Pod | `CONTAINER=URL` keeps the container unready until it has [answered one request](workloads.md#the-first-request).
      gateway: Namespace `kube-system` | `off` [switches the gateway off](gateway.md#using-another-controller).
      gateway-header-size: Namespace `kube-system` | The [gateway's](gateway.md#how-requests-are-forwarded) limit on headers, from `16k` to `128k`.
      gateway-host-ports: Namespace `kube-system` | The nodes' ports that the [gateway](../guides/gateway.md#addresses) may take, such as `80,443,53/udp`.
      gateway-hsts: Namespace `kube-system` | The `Strict-Transport-Security` header of [Ingresses](ingress.md#routing), or `off`.
      gateway-proxy-protocol: Namespace `kube-system` | The ranges of the [load balancers](../guides/gateway.md#behind-a-proxy-or-load-balancer) that may send a PROXY protocol header.
      gateway-trusted-proxies: Namespace `kube-system` | The ranges of the [proxies](../guides/gateway.md#behind-a-proxy-or-load-balancer) whose `X-Forwarded-For` and `X-Forwarded-Proto` the gateway believes.
      granted-ports: Namespace | The [host ports](compose-ports.md#granting-a-port) that its pods may use at any Pod Security level, such as `222,7359/udp`.
      holds-data: CustomResourceDefinition | `true` declares that its objects hold data, which protects them from [undo and prune](../guides/apply.md).
      host-gateway: Pod | The names that [lead to its node](admission.md#limits-and-devices) in its `/etc/hosts`, separated by commas.
      sysctls: Pod | More [sysctls](admission.md#limits-and-devices) of its own namespaces, such as `net.core.somaxconn=8192`.
      load-balancer-pool: Namespace `kube-system` | The addresses of [load balancers](services.md#load-balancers).
      max-restarts: Deployment | How often a failed container is restarted before its pod [takes one replica away](compose.md#restarts). Running pods get it too.
      may-complete: A Deployment's pod template | With `true`, each [completed pod](compose.md#restarts) takes one replica away.
      restart-timing: Deployment, or a Job's pod template | The delay and the window of a [restart policy](swarm.md#the-deploy-section), as JSON. Running pods get it too.
      update-pace: Deployment | The delay between [replacements](swarm.md#the-deploy-section), and the pace of a rollback, as JSON.
      slots: A Deployment's pod template | `Numbered` gives each pod a [slot](swarm.md#placeholders-and-slots), and `PerNode` runs one on each node.
      slot-claims: A Deployment's pod template | `CLAIM=PATTERN` for each claim of which every slot has its own, with its number in place of `{}`.
      task-templates: A pod template | The host name and the variables whose [placeholders](swarm.md#placeholders-and-slots) the node fills in, as JSON.
      run-once: A Deployment's pod template | The init containers, with commas, that run only in [the first pod](compose.md#hooks).
      stable-hostnames: Deployment | With `true`, a pod gets the [host name](compose.md#host-names) of the one that it replaces.
      progress-deadline: Workload | How long a new pod of a [rollout](../guides/rollouts.md) may stay unready.
      release-options: Application | The [flags for the releases of its spec](applications.md#apply-an-application), such as `allow-detach`.
      move-ports: Service | The node to which its [ports](services.md#ports-of-a-machine) move. An empty value moves them off cordoned and lost nodes. It is removed afterwards.
      stable-address: Service | `true` gives a headless Service [one address for all ports](services.md#one-address-for-all-ports).
      restore-waits-for-pod: Claim | `true` delays its [restore](../guides/restore.md) until a pod determines the node, and `false` starts it at once.
      roll-on-change: Workload, ConfigMap, Secret | Which [changes of configuration](configuration.md) start a rollout.
      rollback-window: Workload | How long a [rollout's](../guides/rollouts.md) checks continue after the last pod is replaced.
      rollout-action: Workload | An action on its [rollout](../guides/rollouts.md), such as `abort`, which is performed once.
      self-fencing: Pod | `true` opts in to [self-fencing](node-failure.md#self-fencing).
      share-challenges-with: Ingress, Gateway | The members of the federation that [serve its hosts too](certificates.md#in-a-federation), and may get certificates for them.
      share-hosts-with: Ingress | The namespaces that may also use [its hosts](ingress.md#who-owns-a-host).
      sidecars: CSIDriver | The [sidecars](csi.md#drivers-with-their-own-sidecars) that the driver brings, or `none`.
      backup-repository: Namespace | The repository to which its team [can take backups](../guides/users.md#letting-a-team-take-backups).
      image-quota image-retention: Namespace | The [limits of its images](images.md#copies-quota-and-retention).
      delete-in-use: StoredImage | `true` lets you [delete it](images.md#deleting-an-image) although an object names it.
      source-namespace: StoredImage | The namespace whose backups have its layers. A restore sets it.
      source-claim: Claim | The claim in a backup to [restore](../guides/restore.md), as `NAMESPACE/NAME`.

  - title: ingress-nginx's annotations
    text: |
      These go on an Ingress, with the prefix `nginx.ingress.kubernetes.io/`. The
      [guide](ingress.md#migrating-from-ingress-nginx) says what happens to other annotations
      and to invalid values.
    prefix: nginx.ingress.kubernetes.io/
    columns: [Meaning, Differences from ingress-nginx]
    rows:
      ssl-redirect force-ssl-redirect: Redirect HTTP to HTTPS on hosts with TLS, or on all hosts. | None.
      app-root: Redirects `/` to a path. | None.
      from-to-www-redirect: Redirects the host's other form, with or without `www.`, to it. | None.
      permanent-redirect permanent-redirect-code temporal-redirect temporal-redirect-code: Redirect all requests, by default with 301 or 302. | Variables work only as in `https://HOST$request_uri`.
      use-regex: Makes the paths regular expressions. | RE2 syntax, without lookaround. `Exact` paths must match completely. Paths of the host's other Ingresses stay literal, but their prefixes ignore case.
      rewrite-target: The path that the backend gets, or a URL to redirect to with 302. It implies `use-regex`. | A path has no query, and no variables but `$1` to `$9`.
      upstream-vhost x-forwarded-prefix: Set the headers `Host` and `X-Forwarded-Prefix`. | No variables.
      proxy-body-size: The largest request body. | There is no limit by default.
      proxy-buffer-size: The largest headers. | At least `16k` and at most `128k`. The largest value of any Ingress, rounded up to a power of two, applies to all requests and responses.
      proxy-request-buffering: With `off`, a [slow upload](ingress.md#slow-uploads) is forwarded while it arrives. | Only bodies of up to 16 MiB with a `Content-Length` are ever collected.
      proxy-buffering proxy-buffers-number proxy-busy-buffers-size proxy-max-temp-file-size client-body-buffer-size: Tune how nginx buffers bodies. | They are only validated. The gateway streams every response.
      proxy-read-timeout proxy-send-timeout: For how many seconds a backend may be silent. | The longer one applies to both directions.
      backend-protocol: How to speak to the backend. | `HTTP`, `HTTPS`, `GRPC` or `GRPCS`.
      ssl-passthrough: Forwards TLS connections as they are. | Exact hosts only. With authentication, source ranges or denied paths, it fails closed.
      auth-type auth-secret auth-secret-type auth-realm: Ask for a password, which the backend does not get. | Only `basic`, with a Secret in the Ingress's namespace.
      auth-url auth-signin auth-response-headers: Ask another server about each request. | The URL is `http://SERVICE.NAMESPACE.svc[.DOMAIN][:PORT]/PATH`, the same with `https`, or `https://$host/PATH`. For the last, an Ingress without authentication must serve that path with a rule other than `/`. Another namespace must [admit it](security.md#a-shared-authentication-service).
      auth-always-set-cookie: Adds the authentication server's cookies to a backend's error responses too. | That server's own denials always have them.
      auth-tls-secret auth-tls-verify-client auth-tls-verify-depth auth-tls-match-cn auth-tls-error-page auth-tls-pass-certificate-to-upstream: Ask for a [client certificate](ingress.md#client-certificates). | The Secret is in the Ingress's namespace. Plain HTTP counts as having no certificate. The depth counts the intermediate CAs that the client sends. `optional_no_ca` also admits expired and revoked certificates, as `FAILED`.
      allowlist-source-range whitelist-source-range denylist-source-range: The clients that are admitted, or that get 403. | None.
      enable-cors cors-allow-origin cors-allow-methods cors-allow-headers cors-allow-credentials cors-expose-headers cors-max-age: Allow cross-origin requests. | The origin `*` never allows credentials.
      affinity affinity-mode session-cookie-name session-cookie-path session-cookie-max-age session-cookie-expires: Keep a client on one pod with a cookie. | The mode is always `persistent`.
      canary canary-weight canary-weight-total canary-by-header canary-by-header-value canary-by-header-pattern canary-by-cookie: Take some requests of another Ingress's path. | A path has one canary, the oldest.
      limit-rps limit-rpm limit-burst-multiplier limit-allowlist limit-whitelist: Limit each client's request rate. | Each host is limited separately. With both rates, the lower one applies.
      configuration-snippet server-snippet: Directives for the Ingress's paths, or for its hosts. | Only [headers, redirects and denials](ingress.md#snippets).
      auth-snippet: Directives for the request to `auth-url`. | It is ignored, or fails closed if it restricts access.

  - title: Other annotations that you can set
    text: Most of these come from Kubernetes and its add-ons. A `*` stands for the rest of a name.
    rows:
      api-approved.kubernetes.io: CustomResourceDefinition | Required in Kubernetes' own API groups.
      cert-manager.io/* acme.cert-manager.io/*: Ingress, Gateway | Leave its [certificates](../guides/certificates.md) to cert-manager.
      cluster-autoscaler.kubernetes.io/safe-to-evict: Pod | `false` keeps [rebalancing](resources.md#scheduling) and [node pools](node-pools.md#shrinking-and-replacing) from moving it. `true` lets node pools evict it.
      cluster-autoscaler.kubernetes.io/scale-down-disabled: Node | `true` keeps its [node pool](node-pools.md#shrinking-and-replacing) from removing it.
      ulimits.holdfast.dev/*: Pod | A container's [ulimits](admission.md#limits-and-devices), such as `nofile=1024:4096,memlock=-1`.
      pids-limit.holdfast.dev/*: Pod | The most [processes and threads](admission.md#limits-and-devices) of a container.
      strict-groups.holdfast.dev/*: Pod | With `true`, a container's user gets no groups from the image's `/etc/group`, also on containerd 1.
      without-groups.holdfast.dev/*: Pod | The pod's `supplementalGroups` that a container does not get, with commas.
      volume-options.holdfast.dev/*: Pod | The owner of a Secret's or a ConfigMap's files in a volume, such as `uid=1000,gid=1000`. An `emptyDir` in memory can also have `mode=770`, `noexec`, `nosuid` and `nodev`.
      fill-volumes.holdfast.dev/*: Pod | What the node [puts into a container's new volumes](volumes.md#filling-a-new-volume), such as `/data=image`.
      devices.holdfast.dev/*: Pod | The `hostPath` volumes that a container gets as [devices](admission.md#limits-and-devices), such as `stick=rw`.
      container.apparmor.security.beta.kubernetes.io/*: Pod | The older form of a container's `appArmorProfile`.
      controller.kubernetes.io/pod-deletion-cost: Pod | Pods with a lower cost are removed first when a ReplicaSet shrinks.
      hollow.holdfast.dev/cpu hollow.holdfast.dev/memory hollow.holdfast.dev/metrics: Pod | Its [usage on a hollow node](../guides/autoscaling.md).
      ingressclass.kubernetes.io/is-default-class: IngressClass | `true` makes it the default.
      kubectl.kubernetes.io/default-container: Pod | The container for `logs` and `exec`.
      kubernetes.io/azure-file-resource-group openstorage.io/auth-secret-*: PersistentVolume | Settings of an in-tree volume for its CSI driver.
      kubernetes.io/change-cause: Workload | The text in `rollout history`.
      kubernetes.io/ingress-bandwidth kubernetes.io/egress-bandwidth: Pod | Its [bandwidth](networking.md#bandwidth-limits) in bits per second.
      kubernetes.io/ingress.class: Ingress | The older form of its [class](ingress.md#classes).
      kubernetes.io/service-account.name kubernetes.io/service-account.uid: Secret | The ServiceAccount whose token it holds.
      kubernetes.io/tls-acme: Ingress, Gateway | `true` requests [certificates](../guides/certificates.md) from the default issuer.
      prometheus.io/scrape prometheus.io/scheme prometheus.io/port prometheus.io/path: Pod | Where it serves metrics for [autoscaling](../guides/autoscaling.md).
      rbac.authorization.kubernetes.io/autoupdate: Default role or binding | `false` keeps your changes to it.
      reloader.stakater.com/auto reloader.stakater.com/search configmap.reloader.stakater.com/auto configmap.reloader.stakater.com/reload secret.reloader.stakater.com/auto secret.reloader.stakater.com/reload: Workload | Which [changes of configuration](configuration.md) start a rollout.
      reloader.stakater.com/match reloader.stakater.com/ignore: ConfigMap, Secret | Whether those annotations cover it.
      service.kubernetes.io/topology-mode service.kubernetes.io/topology-aware-hints: Service | `Auto` prefers [endpoints in the client's zone](services.md#keeping-traffic-close).
      snapshot.storage.kubernetes.io/allow-volume-mode-change: VolumeSnapshotContent | `true` allows a restore with another `volumeMode`.
      snapshot.storage.kubernetes.io/is-default-class: VolumeSnapshotClass | `true` makes it its driver's default.
      storageclass.kubernetes.io/is-default-class storageclass.beta.kubernetes.io/is-default-class: StorageClass | `true` makes it the default.
      volume.beta.kubernetes.io/storage-class: Claim, PersistentVolume | The older form of `storageClassName`, which it overrides.

  - title: Holdfast's records
    text: Holdfast keeps state in these, which have the prefix `holdfast.dev/`. Do not change them.
    prefix: holdfast.dev/
    rows:
      alerts-origin: AlertReceiver, ClusterAlertReceiver | Identifies its cluster and namespace. Anywhere else, it is [paused](../guides/alerts.md#restores-and-standbys).
      added-resources: Node | The extended resources that clients added.
      canary-traffic rollout-state last-good-configuration: Revision | Its share of the requests, the state of its rollout, and the configuration with which it worked.
      copied-from: An application's objects | The namespace of which they are [a copy](../guides/application-data.md#make-a-staging-copy).
      certificate-order: Secret | The order that its certificate came from.
      set-by: BackupSchedule | The user who last set a [team's own schedule](../guides/application-data.md#back-up-every-night).
      certificate-renewal: Secret | When its issuer wants the certificate [replaced](certificates.md#revoked-certificates).
      run-state: Deployment, Job, CronJob, Pod | Whether it was stopped or has ended, and whose [files](compose.md#files-outside-volumes) a pod takes over, as JSON.
      stopped never-started keep-pods completed failed stop files-from changed-containers: Deployment, Job, CronJob, Pod | The same state as 0.5.0 stores it. They are still read, and written until its [upgrade](upgrades.md#version-skew) is complete.
      restartedAt: Pod template | When `app restart` or `compose restart` replaced its pods. Unlike `rollout restart`, that lets them hand their files on.
      scheduled-since: CronJob | When an application's task was last resumed or given another schedule. No earlier run is due.
      config-hash: Pod of a Job | A service's next run takes over its files if it has the same value.
      completed-before-restore: Job | It was complete in the backup.
      configuration-record: Workload | The copies of its configuration.
      copied-from: A Placement's record | The version from which it was copied.
      copy-of: ConfigMap, Secret | The source and the workload of a copy.
      denied-client denied-server denied-protocol denied-port denied-direction denied-by: Event | The ends, protocol, port, direction and policies of a [denied connection](network-policy.md#denied-connections).
      full-claim: Event | The claim whose volume is full.
      dependency-status: Pod | What it waits for.
      directory size-limit grows-on-node: PersistentVolume | The state of its directory, size limit and expansion.
      nominal-size: Claim, PersistentVolume | A request that [is no limit](volumes.md#size-limits), because no size was named.
      used-at rewound: PersistentVolume | When a pod last used it, and the period whose [writes it has lost](volumes.md#a-volume-that-went-back-in-time), in Unix seconds.
      adopt-for: PersistentVolume | The claim that is to [adopt](volumes.md#forgotten-volumes) it.
      forgotten-volumes: Node | The volumes on its disk that have no PersistentVolume.
      rebound-to: Claim | The volume by which a move, a standby or an adoption has replaced its own.
      helps-move: Pod, claim | The VolumeMove that it serves.
      storage-pool: Node | The ID of the storage pool, which starts the node's storage daemon.
      gateway-annotations gateway-labels: Service | The keys that its Gateway asked for.
      gateway-defaulted: Node | `up` no longer sets its gateway label.
      held-by-move restored-for: PersistentVolume | The move that holds it, and the claim for which it was filled.
      last-backup: Namespace `kube-system` | The time of the last `backup save`.
      leaving-since: Pod | When rebalancing began to move it.
      local-cluster: Imported Service | The cluster whose endpoints are preferred.
      lost-resources: Namespace `kube-system` | The shipped CRDs that were [deleted with their objects](extending.md#deleted-built-in-objects).
      met-before-restore: Workload | The dependencies that it had met in the backup. They move into its status when it is written.
      node: VolumeSnapshotContent | The node on which its driver was asked.
      pinned-configuration: Pod | The copies that it reads in place of the objects in its template.
      backend-weight: EndpointSlice | The position and weight of its backend in a UDPRoute, such as `0=70`.
      encryption-stage: Node | Its [stage of encryption](wireguard.md#switching-a-running-cluster).
      key-rotation: Node | It replaces its WireGuard key when this changes.
      clones: Node | The addresses of its [clones](../guides/repair.md#a-cloned-machine).
      deleted-at: Node | It was [deleted](node-failure.md#a-deleted-node), and stays only if its agent answers.
      nat-address: Node | The address that its connections come from, if it is [behind NAT](../guides/networking.md#machines-behind-nat).
      network-report: Node | The stage, public keys, broken paths and failed probes that its netproxy publishes.
      reached-by-peers: Node | It is unreachable, but other nodes reach its pods.
      release: Workload, Ingress, Service | The [ApplicationRelease](applications.md) that last changed it.
      described-digest: An application's object | The digest of the description that wrote it. If that is not the recorded one, the next release replaces its edits.
      application-generation: ApplicationRelease | The UID and generation of the Application whose spec it releases.
      repeats-release: ApplicationRelease | The release whose variables or hosts it repeats after a rollback.
      grace-period-seconds: Pod | It replaces the pod's grace period, as `compose stop --timeout` does. With `0`, a deletion kills the containers at once.
      replicated: Application | `true` after [`app replicate`](../guides/more-machines.md#make-an-application-survive-any-machine). Its new volumes are replicated.
      maintenance-services: Application | The services in maintenance, separated by commas, or `*`. Their new Ingresses are in maintenance too.
      stable-addresses: Pod template | It was restarted once, to drop the addresses of pods from before 0.5.0.
      declared-ports: Deployment | The ports that its Compose service [declares](compose.md#when-a-new-pod-is-ready), or `unchecked`.
      observed-ports: ReplicaSet | The ports on which its ready pods last listened.
      port-nodes: ReplicaSet | The nodes that last had the published ports of its service.
      move-ports-error: Service | Why the last `move-ports` was not carried out.
      expects-port: Deployment | It is a database, so [even its first pod](compose.md#when-a-new-pod-is-ready) waits until it listens.
      awaited-ports: Pod | Why it is not ready before it listens, and on which ports.
      held-since: EndpointSlice | Since when new connections [wait for a replacement](services.md#during-a-replacement), in Unix milliseconds.
      allocated-addresses: Service | The addresses that `stable-address` has allocated.
      described release-failure release-info release-state release-author: An object or release Secret of 0.4.0 | Its description and progress, which the migration to Applications reads.
      deleted-volumes: Node, StoragePool | Its [deleted volumes](../guides/storage.md#deleted-volumes).
      namespace-uid claim-labels: PersistentVolume | The UID of its claim's namespace, whose users may take it back after its deletion, and the labels that the claim then gets.
      variables-origin volume-missing-since: Secret in `kube-system` | The volume with which these [stored variables are kept](volumes.md#deleted-volumes), and since when it has been listed nowhere.
      was-suspended: BackupSchedule | Its original was suspended, so [`backup resume`](../guides/restore.md#resuming-the-backups) leaves it so.
      replicas-before-restore: StatefulSet | Its replicas, while [`restore --replace-data`](../guides/restore.md#existing-objects) has scaled it down.
      stands-for: Secret `kube-system/holdfast-cluster-ca` | The cluster CA whose rotation retires this root of the issuer `cluster-ca`.
      served-unprotected: Ingress | The annotations without whose protection [it is still served](ingress.md#other-controllers-annotations) after an upgrade.
      gateway-fails-closed: Service `kube-system/holdfast-ingress` | The upgrade has marked those Ingresses.
      restored-from: Any object | The backup that it came from.
      restores-claim: A restore's helper | The claim that it works for.
      standby standby-data standby-incoming: A standby's objects | Their standby, and the data that a claim has or is receiving.

  - title: Other records
    text: Controllers and tools write these. Do not change them.
    rows:
      apf.kubernetes.io/autoupdate-spec: Flow control object | It is a default, which a restore leaves out.
      applyset.kubernetes.io/additional-namespaces applyset.kubernetes.io/contains-group-kinds applyset.kubernetes.io/tooling: An ApplySet's parent | Where its members are, and which tool manages them.
      autoscaling.alpha.kubernetes.io/metrics autoscaling.alpha.kubernetes.io/behavior autoscaling.alpha.kubernetes.io/current-metrics autoscaling.alpha.kubernetes.io/conditions: HorizontalPodAutoscaler | The fields that `autoscaling/v1` lacks.
      batch.kubernetes.io/cronjob-scheduled-timestamp: Job | The time for which it was scheduled.
      batch.kubernetes.io/job-completion-index batch.kubernetes.io/job-index-failure-count batch.kubernetes.io/job-index-ignored-failure-count: Pod | Its index in a Job, and that index's earlier failures.
      compose.holdfast.dev/ports: Deployment | The ports of a Compose service, for `expose --host`.
      compose.holdfast.dev/one-off: Pod | `run` has made it. The value is that of `--name`, or empty.
      compose.holdfast.dev/built-as: Deployment, Job | The name in the Compose file for which each built image stands. Only 0.4.0 wrote it.
      compose.holdfast.dev/release-command: Workload | Its [release command](../guides/deploy.md#releases), in the output of `compose convert`.
      compose.holdfast.dev/assets: Job | The volume whose [assets](compose-volumes.md#assets) it updates.
      compose.holdfast.dev/process: A site's pod template | Its process type.
      compose.holdfast.dev/procfile compose.holdfast.dev/backup: A site's Deployment | Its Procfile, and whether it has `--backup`. Only 0.4.0 wrote them.
      compose.holdfast.dev/image-digest: Pod template | The digests of the images whose names cannot include one, such as imported ones.
      compose.holdfast.dev/digest: Job, pod template | The digest of the Compose definitions with which it restarts.
      control-plane.alpha.kubernetes.io/leader endpoints.kubernetes.io/over-capacity: Endpoints | It serves a leader election, or it is truncated.
      csi.alpha.kubernetes.io/node-id: VolumeAttachment | The driver's name for the node.
      csi.holdfast.dev/*: CSINode | A driver's capabilities.
      deployment.kubernetes.io/revision deployment.kubernetes.io/revision-history deployment.kubernetes.io/desired-replicas deployment.kubernetes.io/max-replicas: Deployment, ReplicaSet | Its revisions, and the sizes at its last scaling.
      gateway.networking.k8s.io/bundle-version: CustomResourceDefinition | Its release of Gateway API.
      kubectl.kubernetes.io/last-applied-configuration: Any object | The manifest of the last client-side apply.
      kubectl.kubernetes.io/restartedAt reloader.stakater.com/last-reloaded-from: Pod template | Its last restart by `rollout restart` or by Reloader.
      holdfast.dev/recreated-by: Pod template | The last release that was asked to replace its pods, as by `compose up --force-recreate`.
      kubernetes.io/config.hash kubernetes.io/config.mirror kubernetes.io/config.source: Static or mirror pod | Its identity and origin.
      kubernetes.io/limit-ranger: Pod | The defaults that a LimitRange applied.
      meta.helm.sh/release-name meta.helm.sh/release-namespace: Any object | Its Helm release.
      pv.kubernetes.io/bind-completed pv.kubernetes.io/bound-by-controller pv.kubernetes.io/provisioned-by: Claim, PersistentVolume | How it was provisioned and bound.
      snapshot.storage.kubernetes.io/volumesnapshot-being-created snapshot.storage.kubernetes.io/volumesnapshot-being-deleted: VolumeSnapshotContent | The operation in progress.
      snapshot.storage.kubernetes.io/deletion-secret-name snapshot.storage.kubernetes.io/deletion-secret-namespace volume.kubernetes.io/provisioner-deletion-secret-name volume.kubernetes.io/provisioner-deletion-secret-namespace: VolumeSnapshotContent, PersistentVolume | The Secret with which its driver deletes it.
      volume.kubernetes.io/selected-node volume.kubernetes.io/storage-provisioner volume.beta.kubernetes.io/storage-provisioner volume.kubernetes.io/storage-resizer: Claim | The node and the driver for its volume.

# The keys that the search cannot find, because they have no slash or are joined at run time.
computed: >
  api-approved.kubernetes.io gateway.networking.k8s.io/bundle-version
  hollow.holdfast.dev/cpu hollow.holdfast.dev/memory

# Patterns for the qualified names that are not annotations of stored objects: prefixes, labels,
# taints, finalizers, conditions, types, drivers, and annotations of containers and audit events.
others: >
  nginx.ingress.kubernetes.io/auth-tls- amd.com/gpu nvidia.com/gpu
  *-protection alias.compose.holdfast.dev/ annotations.kubernetes.io/ingress.class
  app.kubernetes.io/* applyset.kubernetes.io/id applyset.kubernetes.io/part-of
  apps.kubernetes.io/pod-index audit.k8s.io/truncated authentication.kubernetes.io/
  autoscaling.alpha.kubernetes.io/ backup.holdfast.dev/ backuprepository.holdfast.dev/
  backupschedule.holdfast.dev/ batch.kubernetes.io/ batch.kubernetes.io/controller-uid
  cronjob.kubernetes.io/instantiate holdfast.dev/all-machines holdfast.dev/machine
  batch.kubernetes.io/job-name batch.kubernetes.io/job-tracking bootstrap.kubernetes.io/token
  compose.holdfast.dev/project compose.holdfast.dev/service containerd.io/gc.root
  containerd.io/uncompressed guest.compose.holdfast.dev/ holdfast.dev/backup-of holdfast.dev/user
  csi.storage.k8s.io/* endpoints.kubernetes.io/managed-by endpointslice.kubernetes.io/managed-by
  endpointslice.kubernetes.io/skip-mirror external-provisioner.volume.kubernetes.io/finalizer
  failure-domain.* helm.sh/chart holdfast.dev/ holdfast.dev/[A-Z]* holdfast.dev/backup-data
  holdfast.dev/alert-receiver holdfast.dev/release-of holdfast.dev/release-unfinished
  holdfast.dev/application holdfast.dev/release-values holdfast.dev/release-record
  holdfast.dev/migration-request holdfast.dev/keeps-files
  holdfast.dev/backup-before-release holdfast.dev/data-restore
  holdfast.dev/backup-repository holdfast.dev/being-copied holdfast.dev/clone-source
  holdfast.dev/cluster holdfast.dev/container-hash holdfast.dev/data holdfast.dev/data-on-node
  holdfast.dev/dependencies holdfast.dev/federation holdfast.dev/gateway-for holdfast.dev/grpc
  holdfast.dev/has-available-replicas holdfast.dev/imported holdfast.dev/init-container
  holdfast.dev/delete-machines holdfast.dev/node-pool holdfast.dev/node-pool-uid
  holdfast.dev/erase-disks holdfast.dev/site-copy holdfast.dev/cluster-ca
  holdfast.dev/manager holdfast.dev/slot
  holdfast.dev/lease-over holdfast.dev/leaving holdfast.dev/local holdfast.dev/on-node
  holdfast.dev/operation holdfast.dev/operation-result holdfast.dev/placed-from
  holdfast.dev/placed-revision holdfast.dev/pod-priority holdfast.dev/pod-routing
  holdfast.dev/pre-stop-command holdfast.dev/restart holdfast.dev/signal
  holdfast.dev/volume-variables holdfast.dev/backup-for-copy
  holdfast.dev/standby-objects holdfast.dev/templates-for holdfast.dev/tunnel
  holdfast.dev/volume-being-made holdfast.dev/volume-move hollow.holdfast.dev/
  ipaddress.kubernetes.io/* k8s.io/initial-events-end kube-aggregator.kubernetes.io/automanaged
  kubernetes.io/ kubernetes.io/arch kubernetes.io/aws-ebs kubernetes.io/azure-disk
  kubernetes.io/azure-file kubernetes.io/basic-auth kubernetes.io/bootstrapping kubernetes.io/cinder
  kubernetes.io/cluster-service kubernetes.io/dockercfg kubernetes.io/dockerconfigjson
  kubernetes.io/gce-pd kubernetes.io/h2c kubernetes.io/hostname kubernetes.io/job-controller
  kubernetes.io/kube-apiserver-client kubernetes.io/legacy-token-invalid-since
  kubernetes.io/legacy-unknown kubernetes.io/metadata.name kubernetes.io/name
  kubernetes.io/no-provisioner kubernetes.io/os kubernetes.io/portworx-volume kubernetes.io/role
  kubernetes.io/service-account-token kubernetes.io/service-name kubernetes.io/ssh-auth
  kubernetes.io/tls kubernetes.io/vsphere-volume kubernetes.io/wss meta.k8s.io/ meta.helm.sh/
  multicluster.kubernetes.io/service-name multicluster.kubernetes.io/source-cluster
  network.compose.holdfast.dev/ networking.k8s.io/service-cidr-finalizer
  nginx.ingress.kubernetes.io/ node-role.kubernetes.io/* node.cloudprovider.kubernetes.io/
  node.kubernetes.io/* operation.holdfast.dev/ pod-security.kubernetes.io/*
  reader.placement.holdfast.dev/ service.kubernetes.io/headless
  service.kubernetes.io/service-proxy-name snapshot.storage.kubernetes.io/ standby.holdfast.dev/
  statefulset.kubernetes.io/pod-name topology.*
  validation.policy.admission.k8s.io/validation_failure
  volume.kubernetes.io/provisioner-deletion-secret- volumemove.holdfast.dev/
