# The sig-auth tests of the group `wider` that the runner never runs, by reason.
- reason: They skip themselves unless an alpha or beta API is served, which is off by default.
  tests:
    - "[sig-auth] SelfSubjectReview testing SSR in different API groups authentication/v1alpha1"
    - "[sig-auth] SelfSubjectReview testing SSR in different API groups authentication/v1beta1"
- reason: >-
    It expects a policy to deny an update that changes nothing. Holdfast writes nothing for such an
    update, and skips admission.
  tests:
    - "[sig-auth] ValidatingAdmissionPolicy can restrict access by-node"
- reason: >-
    They send HEAD to port 10250 and expect 401 or 403. That port serves only GET, and rejects other
    methods with 405 before it authenticates.
  tests:
    - "[sig-auth] NodeAuthenticator The kubelet can delegate ServiceAccount tokens to the API server"
    - "[sig-auth] NodeAuthenticator The kubelet's main port 10250 should reject requests with no credentials"
