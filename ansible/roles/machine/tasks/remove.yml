---
# Undoes main.yml, for a release that cannot upgrade or reboot its machines.
- name: Remove the units that perform the cluster's requests
  holdfast.cluster.purge:
    only: machine

- name: Remove the machine's settings and requests
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop: [/etc/holdfast/machine.yaml, /var/lib/holdfast/machine]
