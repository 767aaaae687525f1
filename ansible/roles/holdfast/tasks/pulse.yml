---
# The variable holdfast_leaving names a host that is being removed from the cluster. These tasks add
# that host to the group holdfast_living if the cluster reports it as alive and it can be reached.
# Any other host goes to `leave --dead`, which refuses one that is still running.
- name: Check whether the control node responds
  when: holdfast_leaving in groups.control
  ansible.builtin.command:
    argv: [/usr/local/bin/holdfast, member, wait, "{{ holdfast_leaving_name }}", --timeout=0s]
  check_mode: false
  changed_when: false
  failed_when: false
  register: holdfast_pulse_control

- name: Check whether the node is Ready
  when: holdfast_leaving in groups.nodes | default([])
  ansible.builtin.command:
    argv:
      - /usr/local/bin/holdfast
      - wait
      - --for=condition=Ready
      - --timeout=0s
      - "node/{{ holdfast_leaving_name }}"
  check_mode: false
  changed_when: false
  failed_when: false
  register: holdfast_pulse_node

- name: Check whether the machine can be reached
  when: 0 in [holdfast_pulse_control.rc | default(1), holdfast_pulse_node.rc | default(1)]
  ansible.builtin.ping:
  delegate_to: "{{ holdfast_leaving }}"
  ignore_unreachable: true
  register: holdfast_pulse_login

- name: Wait until the cluster notices a node that was just turned off
  when: holdfast_pulse_login is unreachable and holdfast_pulse_node.rc | default(1) == 0
  ansible.builtin.command:
    argv:
      - /usr/local/bin/holdfast
      - wait
      - --for=condition=Ready=Unknown
      - --timeout=60s
      - "node/{{ holdfast_leaving_name }}"
  check_mode: false
  changed_when: false
  failed_when: false

- name: Record that the machine is alive
  when: holdfast_pulse_login.ping is defined
  ansible.builtin.add_host:
    name: "{{ holdfast_leaving }}"
    groups: holdfast_living
  changed_when: false
