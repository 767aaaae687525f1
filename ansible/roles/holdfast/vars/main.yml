---
# Values derived from the variables and from the state of the machines. Do not set them.
# holdfast_groups has the groups control, nodes and gateway, with only this cluster's machines.
holdfast_groups: "{{ groups | holdfast.cluster.of_cluster(holdfast_cluster) }}"
holdfast_bundle_file: >-
  {{ (holdfast_package or holdfast_bundle or hostvars.localhost.holdfast_built) | realpath }}
holdfast_manifest: "{{ lookup('holdfast.cluster.manifest', holdfast_bundle_file) }}"
holdfast_release: "{{ holdfast_manifest.release }}"
holdfast_packages: >-
  {{ holdfast_manifest.packages | reject('in', [] if holdfast_is_gateway else ['haproxy']) | list
     if 'nodes' in group_names else holdfast_manifest.packages | select('in', holdfast_backup_packages) | list
                                    + ([] if holdfast_package else ['ca-certificates', 'python3-venv']) }}
holdfast_backup_packages: [openssh-client, restic]
holdfast_dns: "{{ holdfast_service_cidr | holdfast.cluster.dns_address }}"
holdfast_node_ips: >-
  {{ holdfast_service_cidr | holdfast.cluster.node_ips(holdfast_address, holdfast_ipv6_address) }}

# holdfast_speaker is the control node that runs cluster commands. holdfast_command is the new
# release's executable on this machine, and holdfast_speaker_command is the one on holdfast_speaker.
# They differ if the two machines' bundles were built for different distributions.
holdfast_speaker: "{{ holdfast_groups | holdfast.cluster.speaker(hostvars) }}"
holdfast_command: "/opt/holdfast/{{ holdfast_release }}/bin/holdfast"
holdfast_speaker_command: >-
  /opt/holdfast/{{ hostvars[holdfast_speaker].holdfast_installed.release | default(holdfast_release) }}/bin/holdfast

# The name in the cluster of the host holdfast_leaving, which is being removed.
holdfast_leaving_name: >-
  {{ hostvars[holdfast_leaving].holdfast_name | default(holdfast_leaving | lower) }}

# Whether the Holdfast release is 0.2 or later. Releases before 0.2 do not notify systemd when they
# are ready, have no `member wait` command, and do not detect containerd's socket and CNI
# configuration directory.
holdfast_tells: "{{ holdfast_release is version('0.2', '>=') }}"

# Whether the release is 0.3 or later, and so can upgrade and reboot its machines by itself.
holdfast_self_managing: "{{ holdfast_release is version('0.3', '>=') }}"

# Whether the inventory allows this node to run the gateway, and whether the release has one. The
# second is valid once install.yml has run.
holdfast_is_gateway: >-
  {{ holdfast_gateway | bool and 'nodes' in group_names
     and inventory_hostname in holdfast_groups.gateway | default(holdfast_groups.nodes) }}
holdfast_release_has_gateway: >-
  {{ 'haproxy' in holdfast_manifest.packages if holdfast_installed.has_gateway is none
     else holdfast_installed.has_gateway }}

# Whether the release has the storage daemon. It is valid once install.yml has run.
holdfast_release_has_storaged: >-
  {{ holdfast_unpacked.has_storaged | default(holdfast_installed.has_storaged) | default(true) }}

# The ufw rules. Control nodes accept API and peer traffic. Nodes accept NodePort traffic, the vxlan
# tunnel (8472, which netproxy limits to other nodes), netproxy's probes between nodes (8473), scrapes
# on the kubelet port, WireGuard (51871), and connections from pods.
holdfast_openings: >-
  {{ ([(holdfast_port - 1) | string + ':' + (holdfast_port + 3) | string + '/tcp']
      if 'control' in group_names else [])
     + (['30000:32767/tcp', '30000:32767/udp', '8472:8473/udp', '51871/udp']
        + ([holdfast_kubelet_port | string + '/tcp'] if holdfast_kubelet_port | int else [])
        + holdfast_pod_cidr.split(',') | map('regex_replace', '^', 'from ') | list
        if 'nodes' in group_names else []) }}

# The local files that `holdfast restore` needs, by flag.
holdfast_restore_credentials: >-
  {{ holdfast_restore_files | combine({'--password-file': holdfast_restore_password_file}) }}
