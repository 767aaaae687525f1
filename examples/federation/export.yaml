# Shares the Service of examples/web.yaml as web.default.svc.clusterset.local.
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: web
