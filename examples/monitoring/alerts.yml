# Alerts for the health of the cluster itself, for the jobs in prometheus.yml.
# Test them with `promtool test rules alerts_test.yml`.
groups:
- name: holdfast-control-plane
  rules:
  - alert: HoldfastControlPlaneDown
    expr: absent(up{job="kube-apiserver"} == 1)
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: "Prometheus reaches no control node."

  - alert: HoldfastControlNodeDown
    expr: count(holdfast_leads) < max(holdfast_control_nodes)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Only {{ $value }} control nodes respond. See `holdfast cluster status`."

  - alert: HoldfastNoLeader
    expr: max(holdfast_leads) == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "No control node leads, so nothing can be written."

  - alert: HoldfastFrequentLeaderChanges
    expr: max(increase(etcd_server_leader_changes_seen_total{job="kube-apiserver"}[15m])) > 3
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The leader keeps changing. Check the control nodes' disks, CPU and network."

  - alert: HoldfastSlowDisk
    expr: |
      histogram_quantile(0.99, sum by (instance, le) (
        rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-apiserver"}[5m])
      )) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Writes to the Raft log on {{ $labels.instance }} take over 0.5 s."

  - alert: HoldfastStoreDiskFilling
    expr: holdfast_store_disk_available_bytes / holdfast_store_disk_capacity_bytes < 0.1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The disk of {{ $labels.instance }} is over 90 % full."

  - alert: HoldfastControlNodeOverloaded
    expr: |
      rate(holdfast_loop_lag_seconds_sum[5m]) / rate(holdfast_loop_lag_seconds_count[5m]) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The event loop of {{ $labels.instance }} runs over 50 ms late."

  - alert: HoldfastApiErrors
    expr: |
      sum by (instance) (
        rate(apiserver_request_total{resource!="", verb!="CONNECT", code=~"500|503|504"}[5m])
      ) / sum by (instance) (
        rate(apiserver_request_total{resource!="", verb!="CONNECT"}[5m])
      ) > 0.05
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: "Over 5 % of the requests to {{ $labels.instance }} fail."

  - alert: HoldfastApiSlow
    expr: |
      histogram_quantile(0.99, sum by (instance, le) (rate(
        apiserver_request_duration_seconds_bucket{scope="resource", verb!~"WATCH|CONNECT"}[5m]
      ))) > 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Requests for single objects take over 1 s on {{ $labels.instance }}."

  - alert: HoldfastApiRejectsRequests
    expr: rate(holdfast_requests_refused_total[5m]) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Flow control on {{ $labels.instance }} rejects requests."

  - alert: HoldfastControllerBehind
    expr: |
      histogram_quantile(0.5, sum by (name, le) (
        rate(workqueue_queue_duration_seconds_bucket{job="kube-apiserver"}[5m])
      )) > 5
      or max by (name) (workqueue_longest_running_processor_seconds{job="kube-apiserver"}) > 300
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The controller {{ $labels.name }} is falling behind."

  - alert: HoldfastStateMetricsDown
    expr: up{job="kube-state-metrics"} == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The kube_* series are missing, so alerts about nodes and pods cannot fire."

- name: holdfast-certificates
  rules:
  - alert: HoldfastCaExpiring
    expr: min(holdfast_ca_expiration_timestamp_seconds) - time() < 90 * 86400
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The cluster's CA expires within 90 days."

  - alert: HoldfastUserCertificateExpiring
    expr: min(holdfast_user_certificate_expiration_timestamp_seconds) - time() < 14 * 86400
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The certificate in a user's kubeconfig expires within 14 days."

  - alert: HoldfastTlsSecretExpiring
    expr: |
      min by (namespace, secret) (holdfast_tls_secret_expiration_timestamp_seconds) - time() < 7 * 86400
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The certificate in {{ $labels.namespace }}/{{ $labels.secret }} expires within 7 days."

- name: holdfast-multicluster-services
  rules:
  - alert: HoldfastServiceExportProblem
    expr: max by (namespace, service) (holdfast_serviceexport_problems) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "See `holdfast why serviceexport {{ $labels.service }} -n {{ $labels.namespace }}`."

  - alert: HoldfastServiceImportProblem
    expr: max by (namespace, service) (holdfast_serviceimport_problems) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "See `holdfast why serviceimport {{ $labels.service }} -n {{ $labels.namespace }}`."

- name: holdfast-nodes
  rules:
  - alert: HoldfastNodeNotReady
    expr: max by (node) (kube_node_status_condition{condition="Ready", status="true"}) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "A node is not ready. See `holdfast why node/{{ $labels.node }}`."

  - alert: HoldfastNodeProblem
    expr: |
      max by (node, condition) (
        kube_node_status_condition{condition=~".*Pressure|NetworkUnavailable", status="true"}
      ) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Node {{ $labels.node }} has the condition {{ $labels.condition }}."

  - alert: HoldfastNodeMetricsDown
    expr: max by (node) (up{job="kubelet"}) == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Prometheus cannot scrape node {{ $labels.node }}."

  - alert: HoldfastNodeProgramDown
    expr: max by (node, program) (holdfast_node_program_up) == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.program }} does not respond on node {{ $labels.node }}."

  - alert: HoldfastNetworkRulesOutdated
    expr: |
      max by (node) (time() - kubeproxy_sync_proxy_rules_last_timestamp_seconds) > 300
      or min by (node) (holdfast_netproxy_policy_enforced) == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "netproxy cannot update the packet rules of node {{ $labels.node }}."

  - alert: HoldfastPeerPodsUnreachable
    expr: max by (node) (holdfast_netproxy_problems{component="federation"}) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Node {{ $labels.node }} cannot reach pods of another federated cluster."

  - alert: HoldfastGatewayUnhealthy
    expr: min by (node) (holdfast_gateway_connected or holdfast_gateway_healthy) == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The gateway on node {{ $labels.node }} is disconnected or reports a problem."

  - alert: HoldfastVolumeSnapshotFailing
    expr: max by (namespace, volumesnapshot) (holdfast_volumesnapshot_failed) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The snapshot {{ $labels.namespace }}/{{ $labels.volumesnapshot }} cannot be taken."

  - alert: HoldfastVolumeFilling
    expr: |
      min by (namespace, persistentvolumeclaim) (
        kubelet_volume_stats_available_bytes / kubelet_volume_stats_capacity_bytes
      ) < 0.1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The volume of {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is over 90 % full."

  - alert: HoldfastVolumeMoveWaiting
    expr: max by (namespace, volumemove) (holdfast_volumemove_waiting) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "The move {{ $labels.namespace }}/{{ $labels.volumemove }} is stuck. See `holdfast why volumemove/NAME`."

  - alert: HoldfastRestoreFailing
    expr: |
      max by (namespace, persistentvolumeclaim) (max_over_time(
        kube_persistentvolumeclaim_status_condition{reason="RestoreFailed", status="false"}[5m]
      )) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The data of {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} cannot be restored from its backup."

  - alert: HoldfastStandbyFailing
    expr: min by (standby) (holdfast_standby_healthy) == 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A standby is failing or out of date. See `holdfast why standby/{{ $labels.standby }}`."

  - alert: HoldfastBackupFailing
    expr: min by (schedule) (holdfast_backup_schedule_healthy) == 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A backup failed or is overdue. See `holdfast why backupschedule/{{ $labels.schedule }}`."

  - alert: HoldfastBackupIncomplete
    expr: max by (schedule) (holdfast_backup_last_success_skipped_claims) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The newest backup of schedule {{ $labels.schedule }} lacks the data of {{ $value }} claims."

  - alert: HoldfastBackupRepositoryDown
    expr: min by (repository) (holdfast_backup_repository_ready) == 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The backup repository {{ $labels.repository }} cannot be opened."

  - alert: HoldfastPodsUnschedulable
    expr: max(scheduler_pending_pods{queue="unschedulable"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} pods fit on no node. See `holdfast why pod/NAME`."

- name: holdfast-federation
  rules:
  - alert: HoldfastFederationMemberUnhealthy
    expr: min by (member) (holdfast_federationmember_healthy) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "See `holdfast why federationmember {{ $labels.member }}`."
  - alert: HoldfastPlacementStalled
    expr: max by (namespace, placement) (holdfast_placement_stalled) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "See `holdfast why placement {{ $labels.placement }} -n {{ $labels.namespace }}`."
