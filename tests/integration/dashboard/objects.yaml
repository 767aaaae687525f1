# What the dashboard's tests add to examples/shop.
apiVersion: v1
kind: ServiceAccount
metadata: {name: viewer, namespace: shop}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer, namespace: shop}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: viewer, namespace: shop}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: developers, namespace: shop}
roleRef: {kind: ClusterRole, name: edit}
subjects: [{kind: User, name: dana}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: checkout, namespace: shop}
data: {PAYMENTS_URL: "https://payments:8443"}
---
# It crashes unless PAYMENTS_URL is a URL.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: checkout
  namespace: shop
  annotations: {holdfast.dev/roll-on-change: "true"}
spec:
  replicas: 2
  strategy: {rollingUpdate: {maxUnavailable: 1, maxSurge: 0}}
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: checkout
          image: localhost/holdfast-demo:1
          envFrom: [{configMapRef: {name: checkout}}]
          resources: {requests: {cpu: 50m, memory: 32Mi}}
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
          command: [sh, -c]
          args:
            - |
              echo "checkout 2.4.1 is starting"
              echo "connecting to $PAYMENTS_URL"
              case $PAYMENTS_URL in
              https://*) httpd -p 8080 ;;
              *) echo "fatal: PAYMENTS_URL has no scheme"; exit 1 ;;
              esac
              order=1000
              while sleep 2; do echo "order $((order += 1)) paid in $((RANDOM % 90 + 20)) ms"; done
---
apiVersion: v1
kind: Service
metadata: {name: checkout, namespace: shop}
spec: {selector: {app: checkout}, ports: [{port: 8080}]}
---
apiVersion: v1
kind: Namespace
metadata: {name: staging}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reports, namespace: staging}
spec:
  selector: {matchLabels: {app: reports}}
  template:
    metadata: {labels: {app: reports}}
    spec:
      containers:
        - name: reports
          image: localhost/holdfast-demo:1
          resources: {requests: {memory: 900Gi}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: coupons.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {kind: Coupon, plural: coupons}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
      additionalPrinterColumns: [{name: Discount, type: string, jsonPath: .spec.discount}]
