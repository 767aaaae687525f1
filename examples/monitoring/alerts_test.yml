# Each case is healthy for 30 minutes, and then has the problem for 30 minutes.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
- name: HoldfastControlPlaneDown
  interval: 1m
  input_series:
  - series: up{job="kube-apiserver"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastControlPlaneDown}
  - eval_time: 60m
    alertname: HoldfastControlPlaneDown
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: "Prometheus reaches no control node."

- name: HoldfastControlNodeDown
  interval: 1m
  input_series:
  - series: holdfast_leads{instance="a"}
    values: 1x60
  - series: holdfast_leads{instance="b"}
    values: 0x60
  - series: holdfast_leads{instance="c"}
    values: 0x30 stale
  - series: holdfast_control_nodes{instance="a"}
    values: 3x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastControlNodeDown}
  - eval_time: 60m
    alertname: HoldfastControlNodeDown
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: "Only 2 control nodes respond. See `holdfast cluster status`."

- name: HoldfastNoLeader
  interval: 1m
  input_series:
  - series: holdfast_leads{instance="a"}
    values: 1x30 0x30
  - series: holdfast_leads{instance="b"}
    values: 0x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastNoLeader}
  - eval_time: 60m
    alertname: HoldfastNoLeader
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: "No control node leads, so nothing can be written."

- name: HoldfastFrequentLeaderChanges
  interval: 1m
  input_series:
  - series: etcd_server_leader_changes_seen_total{job="kube-apiserver"}
    values: 1x20 2x9 3+1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastFrequentLeaderChanges}
  - eval_time: 60m
    alertname: HoldfastFrequentLeaderChanges
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: "The leader keeps changing. Check the control nodes' disks, CPU and network."

- name: HoldfastSlowDisk
  interval: 1m
  input_series:
  - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-apiserver",instance="a",le="0.256"}
    values: 0+10x30 300x30
  - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-apiserver",instance="a",le="1.024"}
    values: 0+10x61
  - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="kube-apiserver",instance="a",le="+Inf"}
    values: 0+10x61
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastSlowDisk}
  - eval_time: 60m
    alertname: HoldfastSlowDisk
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        summary: "Writes to the Raft log on a take over 0.5 s."

- name: HoldfastStoreDiskFilling
  interval: 1m
  input_series:
  - series: holdfast_store_disk_available_bytes{instance="a"}
    values: 50x30 5x30
  - series: holdfast_store_disk_capacity_bytes{instance="a"}
    values: 100x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastStoreDiskFilling}
  - eval_time: 60m
    alertname: HoldfastStoreDiskFilling
    exp_alerts:
    - exp_labels: {severity: critical, instance: a}
      exp_annotations:
        summary: "The disk of a is over 90 % full."

- name: HoldfastControlNodeOverloaded
  interval: 1m
  input_series:
  - series: holdfast_loop_lag_seconds_sum{instance="a"}
    values: 0+1x30 130+100x30
  - series: holdfast_loop_lag_seconds_count{instance="a"}
    values: 0+1000x61
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastControlNodeOverloaded}
  - eval_time: 60m
    alertname: HoldfastControlNodeOverloaded
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        summary: "The event loop of a runs over 50 ms late."

- name: HoldfastApiErrors
  interval: 1m
  input_series:
  - series: apiserver_request_total{instance="a",resource="pods",code="404"}
    values: 0+100x61
  - series: apiserver_request_total{instance="a",resource="pods",code="500"}
    values: 0x30 0+20x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastApiErrors}
  - eval_time: 60m
    alertname: HoldfastApiErrors
    exp_alerts:
    - exp_labels: {severity: critical, instance: a}
      exp_annotations:
        summary: "Over 5 % of the requests to a fail."

- name: HoldfastApiSlow
  interval: 1m
  input_series:
  - series: apiserver_request_duration_seconds_bucket{instance="a",scope="resource",verb="GET",le="1"}
    values: 0+10x30 300x30
  - series: apiserver_request_duration_seconds_bucket{instance="a",scope="resource",verb="GET",le="2"}
    values: 0+10x61
  - series: apiserver_request_duration_seconds_bucket{instance="a",scope="resource",verb="GET",le="+Inf"}
    values: 0+10x61
  - series: apiserver_request_duration_seconds_bucket{instance="a",scope="resource",verb="WATCH",le="1"}
    values: 0x61
  - series: apiserver_request_duration_seconds_bucket{instance="a",scope="resource",verb="WATCH",le="2"}
    values: 0+10x61
  - series: apiserver_request_duration_seconds_bucket{instance="a",scope="resource",verb="WATCH",le="+Inf"}
    values: 0+10x61
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastApiSlow}
  - eval_time: 60m
    alertname: HoldfastApiSlow
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        summary: "Requests for single objects take over 1 s on a."

- name: HoldfastApiRejectsRequests
  interval: 1m
  input_series:
  - series: holdfast_requests_refused_total{instance="a"}
    values: 7x30 8+1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastApiRejectsRequests}
  - eval_time: 60m
    alertname: HoldfastApiRejectsRequests
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        summary: "Flow control on a rejects requests."

- name: HoldfastControllerBehind
  interval: 1m
  input_series:
  - series: workqueue_queue_duration_seconds_bucket{job="kube-apiserver",name="job",le="1"}
    values: 0+10x30 300x30
  - series: workqueue_queue_duration_seconds_bucket{job="kube-apiserver",name="job",le="10"}
    values: 0+10x30 300x30
  - series: workqueue_queue_duration_seconds_bucket{job="kube-apiserver",name="job",le="+Inf"}
    values: 0+10x61
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastControllerBehind}
  - eval_time: 60m
    alertname: HoldfastControllerBehind
    exp_alerts:
    - exp_labels: {severity: warning, name: job}
      exp_annotations:
        summary: "The controller job is falling behind."

- name: HoldfastStateMetricsDown
  interval: 1m
  input_series:
  - series: up{job="kube-state-metrics"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastStateMetricsDown}
  - eval_time: 60m
    alertname: HoldfastStateMetricsDown
    exp_alerts:
    - exp_labels: {severity: warning, job: kube-state-metrics}
      exp_annotations:
        summary: "The kube_* series are missing, so alerts about nodes and pods cannot fire."

- name: HoldfastCaExpiring
  interval: 1m
  input_series:
  - series: holdfast_ca_expiration_timestamp_seconds
    values: 7777860x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastCaExpiring}
  - eval_time: 60m
    alertname: HoldfastCaExpiring
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: "The cluster's CA expires within 90 days."

- name: HoldfastUserCertificateExpiring
  interval: 1m
  input_series:
  - series: holdfast_user_certificate_expiration_timestamp_seconds
    values: 1211460x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastUserCertificateExpiring}
  - eval_time: 60m
    alertname: HoldfastUserCertificateExpiring
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: "The certificate in a user's kubeconfig expires within 14 days."

- name: HoldfastTlsSecretExpiring
  interval: 1m
  input_series:
  - series: holdfast_tls_secret_expiration_timestamp_seconds{namespace="shop",secret="tls"}
    values: 606660x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastTlsSecretExpiring}
  - eval_time: 60m
    alertname: HoldfastTlsSecretExpiring
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, secret: tls}
      exp_annotations:
        summary: "The certificate in shop/tls expires within 7 days."

- name: HoldfastServiceExportProblem
  interval: 1m
  input_series:
  - series: holdfast_serviceexport_problems{namespace="shop",service="web"}
    values: 0x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastServiceExportProblem}
  - eval_time: 60m
    alertname: HoldfastServiceExportProblem
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, service: web}
      exp_annotations:
        summary: "See `holdfast why serviceexport web -n shop`."

- name: HoldfastServiceImportProblem
  interval: 1m
  input_series:
  - series: holdfast_serviceimport_problems{namespace="shop",service="web"}
    values: 0x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastServiceImportProblem}
  - eval_time: 60m
    alertname: HoldfastServiceImportProblem
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, service: web}
      exp_annotations:
        summary: "See `holdfast why serviceimport web -n shop`."

- name: HoldfastNodeNotReady
  interval: 1m
  input_series:
  - series: kube_node_status_condition{node="n",condition="Ready",status="true"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastNodeNotReady}
  - eval_time: 60m
    alertname: HoldfastNodeNotReady
    exp_alerts:
    - exp_labels: {severity: warning, node: n}
      exp_annotations:
        summary: "A node is not ready. See `holdfast why node/n`."

- name: HoldfastNodeProblem
  interval: 1m
  input_series:
  - series: kube_node_status_condition{node="n",condition="DiskPressure",status="true"}
    values: 0x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastNodeProblem}
  - eval_time: 60m
    alertname: HoldfastNodeProblem
    exp_alerts:
    - exp_labels: {severity: warning, node: n, condition: DiskPressure}
      exp_annotations:
        summary: "Node n has the condition DiskPressure."

- name: HoldfastNodeMetricsDown
  interval: 1m
  input_series:
  - series: up{job="kubelet",node="n"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastNodeMetricsDown}
  - eval_time: 60m
    alertname: HoldfastNodeMetricsDown
    exp_alerts:
    - exp_labels: {severity: warning, node: n}
      exp_annotations:
        summary: "Prometheus cannot scrape node n."

- name: HoldfastNodeProgramDown
  interval: 1m
  input_series:
  - series: holdfast_node_program_up{node="n",program="netproxy"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastNodeProgramDown}
  - eval_time: 60m
    alertname: HoldfastNodeProgramDown
    exp_alerts:
    - exp_labels: {severity: critical, node: n, program: netproxy}
      exp_annotations:
        summary: "netproxy does not respond on node n."

- name: HoldfastNetworkRulesOutdated
  interval: 1m
  input_series:
  - series: kubeproxy_sync_proxy_rules_last_timestamp_seconds{node="n"}
    values: 0+60x30 1800x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastNetworkRulesOutdated}
  - eval_time: 60m
    alertname: HoldfastNetworkRulesOutdated
    exp_alerts:
    - exp_labels: {severity: critical, node: n}
      exp_annotations:
        summary: "netproxy cannot update the packet rules of node n."

- name: HoldfastPeerPodsUnreachable
  interval: 1m
  input_series:
  - series: holdfast_netproxy_problems{node="n",component="federation"}
    values: 0x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastPeerPodsUnreachable}
  - eval_time: 60m
    alertname: HoldfastPeerPodsUnreachable
    exp_alerts:
    - exp_labels: {severity: warning, node: n}
      exp_annotations:
        summary: "Node n cannot reach pods of another federated cluster."

- name: HoldfastGatewayUnhealthy
  interval: 1m
  input_series:
  - series: holdfast_gateway_connected{node="n",job="kube-apiserver"}
    values: 1x60
  - series: holdfast_gateway_healthy{node="n",job="kubelet"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastGatewayUnhealthy}
  - eval_time: 60m
    alertname: HoldfastGatewayUnhealthy
    exp_alerts:
    - exp_labels: {severity: critical, node: n}
      exp_annotations:
        summary: "The gateway on node n is disconnected or reports a problem."

- name: HoldfastVolumeSnapshotFailing
  interval: 1m
  input_series:
  - series: holdfast_volumesnapshot_failed{namespace="shop",volumesnapshot="nightly"}
    values: 0x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastVolumeSnapshotFailing}
  - eval_time: 60m
    alertname: HoldfastVolumeSnapshotFailing
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, volumesnapshot: nightly}
      exp_annotations:
        summary: "The snapshot shop/nightly cannot be taken."

- name: HoldfastVolumeFilling
  interval: 1m
  input_series:
  - series: kubelet_volume_stats_available_bytes{namespace="shop",persistentvolumeclaim="data"}
    values: 50x30 5x30
  - series: kubelet_volume_stats_capacity_bytes{namespace="shop",persistentvolumeclaim="data"}
    values: 100x60
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastVolumeFilling}
  - eval_time: 60m
    alertname: HoldfastVolumeFilling
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, persistentvolumeclaim: data}
      exp_annotations:
        summary: "The volume of shop/data is over 90 % full."

- name: HoldfastVolumeMoveWaiting
  interval: 1m
  input_series:
  - series: holdfast_volumemove_waiting{namespace="shop",volumemove="data"}
    values: 0x20 1x40
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastVolumeMoveWaiting}
  - eval_time: 60m
    alertname: HoldfastVolumeMoveWaiting
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, volumemove: data}
      exp_annotations:
        summary: "The move shop/data is stuck. See `holdfast why volumemove/NAME`."

- name: HoldfastRestoreFailing
  interval: 1m
  input_series:
  - series: kube_persistentvolumeclaim_status_condition{namespace="shop",persistentvolumeclaim="data",reason="RestoreFailed",status="false"}
    values: _x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastRestoreFailing}
  - eval_time: 60m
    alertname: HoldfastRestoreFailing
    exp_alerts:
    - exp_labels: {severity: warning, namespace: shop, persistentvolumeclaim: data}
      exp_annotations:
        summary: "The data of shop/data cannot be restored from its backup."

- name: HoldfastStandbyFailing
  interval: 1m
  input_series:
  - series: holdfast_standby_healthy{standby="main"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastStandbyFailing}
  - eval_time: 60m
    alertname: HoldfastStandbyFailing
    exp_alerts:
    - exp_labels: {severity: warning, standby: main}
      exp_annotations:
        summary: "A standby is failing or out of date. See `holdfast why standby/main`."

- name: HoldfastBackupFailing
  interval: 1m
  input_series:
  - series: holdfast_backup_schedule_healthy{schedule="nightly"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastBackupFailing}
  - eval_time: 60m
    alertname: HoldfastBackupFailing
    exp_alerts:
    - exp_labels: {severity: warning, schedule: nightly}
      exp_annotations:
        summary: "A backup failed or is overdue. See `holdfast why backupschedule/nightly`."

- name: HoldfastBackupIncomplete
  interval: 1m
  input_series:
  - series: holdfast_backup_last_success_skipped_claims{schedule="nightly"}
    values: 0x30 2x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastBackupIncomplete}
  - eval_time: 60m
    alertname: HoldfastBackupIncomplete
    exp_alerts:
    - exp_labels: {severity: warning, schedule: nightly}
      exp_annotations:
        summary: "The newest backup of schedule nightly lacks the data of 2 claims."

- name: HoldfastBackupRepositoryDown
  interval: 1m
  input_series:
  - series: holdfast_backup_repository_ready{repository="main"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastBackupRepositoryDown}
  - eval_time: 60m
    alertname: HoldfastBackupRepositoryDown
    exp_alerts:
    - exp_labels: {severity: warning, repository: main}
      exp_annotations:
        summary: "The backup repository main cannot be opened."

- name: HoldfastPodsUnschedulable
  interval: 1m
  input_series:
  - series: scheduler_pending_pods{queue="unschedulable"}
    values: 0x30 4x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastPodsUnschedulable}
  - eval_time: 60m
    alertname: HoldfastPodsUnschedulable
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: "4 pods fit on no node. See `holdfast why pod/NAME`."

- name: HoldfastFederationMemberUnhealthy
  interval: 1m
  input_series:
  - series: holdfast_federationmember_healthy{member="us"}
    values: 1x30 0x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastFederationMemberUnhealthy}
  - eval_time: 60m
    alertname: HoldfastFederationMemberUnhealthy
    exp_alerts:
    - exp_labels: {severity: warning, member: us}
      exp_annotations:
        summary: "See `holdfast why federationmember us`."

- name: HoldfastPlacementStalled
  interval: 1m
  input_series:
  - series: holdfast_placement_stalled{namespace="templates", placement="shop"}
    values: 0x30 1x30
  alert_rule_test:
  - {eval_time: 30m, alertname: HoldfastPlacementStalled}
  - eval_time: 60m
    alertname: HoldfastPlacementStalled
    exp_alerts:
    - exp_labels: {severity: warning, namespace: templates, placement: shop}
      exp_annotations:
        summary: "See `holdfast why placement shop -n templates`."
