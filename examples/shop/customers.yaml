# Sends about ten requests a second through the gateway, for the objective and the canaries.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: customers
  annotations:
    holdfast.dev/depends-on: service/web
spec:
  selector:
    matchLabels: {app: customers}
  template:
    metadata:
      labels: {app: customers}
    spec:
      containers:
        - name: customers
          image: localhost/holdfast-demo:1
          command: [sh, -c]
          args:
            - |
              trap 'exit 0' TERM
              while sleep 0.3; do
                for customer in 1 2 3 4; do
                  timeout 5 wget -qSO /dev/null --header 'Host: shop.example' \
                    http://holdfast-ingress.kube-system/ 2>&1 | sed -n '1s/^ *//p' &
                done
                wait
              done
          resources:
            requests: {cpu: 100m, memory: 32Mi}
