---
# Installs the storage daemon's units. The node agent starts it only once the cluster has a pool.
- name: Run the storage daemon on demand
  holdfast.cluster.program:
    name: storaged
    unit: "{{ lookup('ansible.builtin.template', 'holdfast-storaged.service.j2') }}"
    path_unit: "{{ lookup('ansible.builtin.template', 'holdfast-storaged.path.j2') }}"
    release: "{{ holdfast_release }}"
