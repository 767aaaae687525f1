# The documentation site. `bin/docs` builds it.
site_name: Holdfast
site_dir: build/site
use_directory_urls: false # so that the site can be read from disk
theme:
  name: readthedocs
  highlightjs: false # it would be loaded from a CDN
hooks:
  - tests/docs/site_hooks.py # adds the files outside docs/ under repository/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

not_in_nav: |
  /repository/

nav:
  - Overview: index.md
  - Quick start: repository/README.md
  - Tutorial: tutorial.md
  - Comparison: comparison.md
  - Running a cluster:
      - guides/install.md
      - guides/high-availability.md
      - guides/etcd.md
      - guides/upgrade.md
      - guides/node-failure.md
      - guides/troubleshooting.md
  - Running applications:
      - guides/shop.md
      - guides/cli.md
      - guides/kubectl.md
      - guides/plan.md
      - guides/workloads.md
      - guides/scheduling.md
      - guides/resources.md
      - guides/images.md
      - guides/compose.md
      - guides/networking.md
      - guides/services.md
      - guides/dns.md
      - guides/network-policy.md
      - guides/extending.md
  - Storing and protecting data:
      - guides/volumes.md
      - guides/storage.md
      - guides/snapshots.md
      - guides/backup.md
      - guides/restore.md
      - guides/standby.md
  - Releasing and scaling:
      - guides/apply.md
      - guides/rollouts.md
      - guides/configuration.md
      - guides/dependencies.md
      - guides/operations.md
      - guides/slo.md
      - guides/autoscaling.md
      - guides/cost.md
  - Serving HTTP and TLS:
      - guides/gateway.md
      - guides/ingress.md
      - guides/gateway-api.md
      - guides/certificates.md
  - Several clusters:
      - guides/federation.md
      - guides/federation-network.md
      - guides/placement.md
      - guides/multicluster-services.md
  - Observing:
      - guides/dashboard.md
      - guides/logs.md
      - guides/usage.md
      - guides/changes.md
      - guides/traces.md
      - guides/monitoring.md
  - Security:
      - guides/security.md
      - guides/admission.md
      - guides/pod-isolation.md
      - guides/audit.md
  - Reference:
      - reference/differences.md
      - reference/commands.md
      - reference/programs.md
      - reference/grpc.md
      - reference/python.md
      - reference/annotations.md
      - reference/limits.md
      - reference/pod-support.md
      - reference/conformance.md
      - reference/addons.md
      - reference/glossary.md
      - repository/CHANGELOG.md
  - Internals:
      - ARCHITECTURE.md
      - decisions.md
      - internals/testing.md
      - repository/bench/README.md
      - repository/CONTRIBUTING.md
