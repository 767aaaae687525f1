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
  - Start:
      - Quick start: repository/README.md
      - tutorial.md
      - Comparison: comparison.md
      - guides/install.md
      - guides/ansible.md
      - guides/local-cluster.md
      - guides/manual-install.md
      - guides/cli.md
      - guides/users.md
  - Deploy:
      - guides/deploy.md
      - guides/own-proxy.md
      - guides/environments.md
      - guides/compose.md
      - guides/moving.md
      - guides/application-data.md
      - guides/images.md
      - guides/storage.md
      - guides/more-machines.md
      - guides/replicated-volumes.md
      - guides/gateway.md
      - guides/certificates.md
  - Use manifests:
      - guides/apply.md
      - guides/workloads.md
      - guides/services.md
      - guides/rollouts.md
      - guides/autoscaling.md
      - guides/shop.md
  - Operate:
      - guides/emergencies.md
      - guides/troubleshooting.md
      - guides/repair.md
      - guides/logs.md
      - guides/dashboard.md
      - guides/alerts.md
      - guides/monitoring.md
      - guides/operations.md
      - guides/high-availability.md
      - guides/backup.md
      - guides/restore.md
      - guides/pool-recovery.md
      - guides/upgrade.md
      - guides/machines.md
      - guides/node-pools.md
      - guides/networking.md
      - guides/federation.md
      - guides/placement.md
      - guides/security.md
  - Look up:
      - reference/differences.md
      - reference/pod-support.md
      - reference/conformance.md
      - reference/addons.md
      - reference/commands.md
      - reference/programs.md
      - reference/annotations.md
      - reference/limits.md
      - reference/machines.md
      - reference/problems.md
      - reference/alerts.md
      - reference/cli.md
      - reference/applications.md
      - reference/releases.md
      - reference/environments.md
      - reference/compose.md
      - reference/compose-commands.md
      - reference/compose-volumes.md
      - reference/swarm.md
      - reference/traefik.md
      - reference/compose-ports.md
      - reference/builds.md
      - reference/images.md
      - reference/apply.md
      - reference/readiness.md
      - reference/rollouts.md
      - reference/configuration.md
      - reference/dependencies.md
      - reference/workloads.md
      - reference/resources.md
      - reference/autoscaling.md
      - reference/slo.md
      - reference/services.md
      - reference/network-policy.md
      - reference/gateway.md
      - reference/ingress.md
      - reference/gateway-api.md
      - reference/certificates.md
      - reference/volumes.md
      - reference/storage-pool.md
      - reference/csi.md
      - reference/backups.md
      - reference/backup-files.md
      - reference/restores.md
      - reference/installation.md
      - reference/reboots.md
      - reference/upgrades.md
      - reference/runtimes.md
      - reference/node-pools.md
      - reference/control-plane.md
      - reference/node-failure.md
      - reference/repair.md
      - reference/diagnosis.md
      - reference/logs.md
      - reference/changes.md
      - reference/traces.md
      - reference/usage.md
      - reference/metrics.md
      - reference/dashboard.md
      - reference/operations.md
      - reference/networking.md
      - reference/wireguard.md
      - reference/federation.md
      - reference/placements.md
      - reference/multicluster-services.md
      - reference/security.md
      - reference/rotation.md
      - reference/admission.md
      - reference/extending.md
      - reference/package.md
      - reference/outside-programs.md
      - reference/grpc.md
      - reference/python.md
      - repository/bench/README.md
      - reference/glossary.md
      - repository/CHANGELOG.md
  - Contribute:
      - repository/CONTRIBUTING.md
      - repository/SECURITY.md
      - internals/testing.md
      - ARCHITECTURE.md
      - decisions.md
