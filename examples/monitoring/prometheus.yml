# A configuration for a Prometheus that runs in the cluster, as the ServiceAccount in rbac.yaml.
# The jobs have the names that kubernetes-mixin expects.
global:
  scrape_interval: 30s
  evaluation_interval: 30s

rule_files: [alerts.yml]

scrape_configs:
# Every control node: API requests and Raft, and on the leader the scheduler and the controllers.
- job_name: kube-apiserver
  scheme: https
  tls_config: &tls
    ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
  authorization: &token
    credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token
  kubernetes_sd_configs:
  - role: endpoints
    namespaces: {names: [default]}
  relabel_configs:
  - source_labels: [__meta_kubernetes_service_name]
    regex: kubernetes
    action: keep

# The kube_* series, from whichever control node the Service picks. This job must have exactly one
# target, because `stale` makes followers answer too.
- job_name: kube-state-metrics
  scheme: https
  tls_config: *tls
  authorization: *token
  metrics_path: /metrics/state
  params: {stale: ["true"]}
  scrape_timeout: 25s
  static_configs:
  - targets: ["kubernetes.default.svc:443"]

# Every node: its agent, netproxy, gateway and volumes.
- job_name: kubelet
  scheme: https
  tls_config: *tls
  authorization: *token
  kubernetes_sd_configs:
  - role: node
  relabel_configs: &node_label
  - source_labels: [__meta_kubernetes_node_name]
    target_label: node

# Every node's containers.
- job_name: cadvisor
  scheme: https
  tls_config: *tls
  authorization: *token
  metrics_path: /metrics/cadvisor
  kubernetes_sd_configs:
  - role: node
  relabel_configs: *node_label
