# Spreads the objects of the namespace shop-templates over both clusters, into the namespace shop.
apiVersion: v1
kind: Namespace
metadata:
  name: shop-templates
  labels:
    holdfast.dev/templates-for: shop
---
apiVersion: holdfast.dev/v1
kind: Placement
metadata:
  name: shop
  namespace: shop-templates
spec:
  clusters:
    - name: east
      weight: 2
    - name: west
      weight: 1
