---
- name: Wait until the cluster has a quorum without this control node
  ansible.builtin.command:
    argv: [/usr/local/bin/holdfast, member, wait, --spare, "{{ holdfast_name }}", --timeout=2m]
  changed_when: false

- name: Restart the service
  ansible.builtin.systemd_service:
    name: holdfast-control
    state: restarted

- name: Wait until the control node is a voting member
  ansible.builtin.command:
    argv: [/usr/local/bin/holdfast, member, wait, "{{ holdfast_name }}", --timeout=5m]
  changed_when: false
