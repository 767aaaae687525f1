---
# Values derived from the variables and from the state of the machines. Do not set them.
# holdfast_groups has the groups control, nodes and gateway, with only this cluster's machines.
holdfast_groups: "{{ groups | holdfast.cluster.of_cluster(holdfast_cluster) }}"
holdfast_bundle_file: >-
  {{ (holdfast_package or holdfast_bundle or hostvars.localhost.holdfast_built) | realpath }}
holdfast_manifest: "{{ lookup('holdfast.cluster.manifest', holdfast_bundle_file) }}"
holdfast_release: "{{ holdfast_manifest.release }}"

# holdfast_speaker is the control node that runs cluster commands.
holdfast_speaker: "{{ holdfast_groups | holdfast.cluster.speaker(hostvars) }}"
holdfast_command: /usr/local/bin/holdfast
holdfast_staged_command: "/opt/holdfast/{{ holdfast_release }}/bin/holdfast"

# The name in the cluster of the host holdfast_leaving, which is being removed.
holdfast_leaving_name: >-
  {{ hostvars[holdfast_leaving].holdfast_name | default(holdfast_leaving | lower) }}

# Whether the inventory allows this node to run the gateway.
holdfast_is_gateway: >-
  {{ holdfast_gateway | bool and 'nodes' in group_names
     and inventory_hostname in holdfast_groups.gateway | default(holdfast_groups.nodes) }}

# Whether the machine has yet to join as a control node, and in any role.
holdfast_lacks_control: "{{ 'control' in group_names and not holdfast_machine.control }}"
holdfast_must_join: >-
  {{ holdfast_machine is defined and (holdfast_lacks_control or holdfast_machine.unfinished != ''
     or 'nodes' in group_names and not holdfast_machine.node) }}

# The settings and flags of `holdfast init` and `join`. Each name is that of a variable.
holdfast_setting_names: >-
  name address ipv6_address external_address follow_address service_cidr pod_cidr port store labels
  taints max_pods pod_max_pids usage_history kubelet_port log_archive_size log_archive_age open_ports
  floating_address control_plane_endpoint tls_sans dns_servers proxy_mode pod_routing log_level
  placement rebalance dashboard tracing otlp_endpoint otlp_protocol otlp_headers_file
  gateway_trace_ratio state_metrics api_workers node_monitor_grace_period
  unreachable_toleration_seconds not_ready_toleration_seconds change_history_hours
  change_history_mib database_quota_mib backup_directories no_proxy public_api
holdfast_settings: >-
  {{ dict(holdfast_setting_names.split()
          | zip(query('ansible.builtin.vars', *holdfast_setting_names.split() | map('regex_replace', '^', 'holdfast_'))),
          roles=(['control'] if 'control' in group_names else []) + (['node'] if 'nodes' in group_names else []),
          gateway=holdfast_is_gateway) }}
holdfast_ignore_flags: >-
  {{ (holdfast_ignore_checks + (['address'] if holdfast_address.startswith('127.') else []))
     | map('regex_replace', '^', '--ignore-check=') | list }}
holdfast_install_flags: "{{ ['--no-host-ports'] + holdfast_ignore_flags }}"

# The local files that `holdfast restore` needs, by flag.
holdfast_restore_credentials: >-
  {{ holdfast_restore_files | combine({'--password-file': holdfast_restore_password_file}) }}
