# Turns the output of `kubectl get KINDS -o json` into objects that another cluster accepts.
# See docs/comparison.md.

# Controllers create these objects again.
def is_generated:
  (.metadata.ownerReferences // [] | any(.controller))
  or (.kind == "ConfigMap" and .metadata.name == "kube-root-ca.crt")
  or (.kind == "Secret" and .type == "kubernetes.io/service-account-token");

def is_assigned_annotation:
  test("^(kubectl\\.kubernetes\\.io/last-applied-configuration|deployment\\.kubernetes\\.io/revision)$")
  or . == "holdfast.dev/allocated-addresses"
  or . == "deprecated.daemonset.template.generation"
  or test("^(pv|volume|volume\\.beta)\\.kubernetes\\.io/");

def portable_metadata:
  {name, namespace, labels,
   annotations: (.annotations // {} | with_entries(select(.key | is_assigned_annotation | not)))}
  | with_entries(select(.value != null and .value != {}));

def without_addresses:
  (if .clusterIP == "None" then . else del(.clusterIP, .clusterIPs) end)
  | del(.ipFamilies, .healthCheckNodePort)
  | if .type == "LoadBalancer" then del(.ports[].nodePort) else . end;

{apiVersion: "v1", kind: "List", items: [
  .items[]
  | select(is_generated | not)
  | del(.status)
  | .metadata |= portable_metadata
  | if .kind == "Service" then .spec |= without_addresses
    elif .kind == "PersistentVolumeClaim" then del(.spec.volumeName, .spec.dataSource, .spec.dataSourceRef)
    elif .kind == "ServiceAccount" then del(.secrets)
    else . end
]}
