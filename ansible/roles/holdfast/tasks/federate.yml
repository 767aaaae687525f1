---
# Runs on one control node of each cluster, and makes its cluster a member of the federation.
- name: Fail if the cluster is not installed
  when: not holdfast_machine.control | default(false)
  ansible.builtin.fail:
    msg: >-
      no reachable control node has the cluster {{ holdfast_cluster }}: install it with
      site.yml -e holdfast_cluster={{ holdfast_cluster }}

- name: List the members that the cluster knows
  ansible.builtin.command:
    argv: [/usr/local/bin/holdfast, get, federationmembers, --output, json]
  check_mode: false
  changed_when: false
  register: holdfast_listed

- name: Record the cluster's name and its members
  ansible.builtin.set_fact:
    holdfast_member:
      name: "{{ holdfast_cluster }}"
      host: "{{ inventory_hostname }}"
      known: "{{ (holdfast_listed.stdout | from_json)['items'] }}"

- name: Choose the coordinator
  ansible.builtin.set_fact:
    holdfast_plan: >-
      {{ ansible_play_hosts | map('extract', hostvars, 'holdfast_member') | list
         | holdfast.cluster.federation_plan(holdfast_coordinator) }}

- name: Fail if a cluster belongs to another federation
  when: holdfast_plan.mistake != ''
  run_once: true
  ansible.builtin.fail:
    msg: "{{ holdfast_plan.mistake }}"

- name: Create the federation
  when: holdfast_cluster in holdfast_plan.outside and inventory_hostname == holdfast_plan.host
  ansible.builtin.command:
    argv: [/usr/local/bin/holdfast, federation, init, "{{ holdfast_cluster }}"]
  changed_when: true

- name: Join the federation
  when: holdfast_cluster in holdfast_plan.outside and inventory_hostname != holdfast_plan.host
  block:
    - name: Create a token for the cluster
      ansible.builtin.command:
        argv:
          - /usr/local/bin/holdfast
          - federation
          - token
          - --ttl=15m
          - "{{ '--may-coordinate' if holdfast_may_coordinate | bool else '--may-not-coordinate' }}"
      delegate_to: "{{ holdfast_plan.host }}"
      changed_when: true
      no_log: true
      register: holdfast_token

    - name: Join with the token
      ansible.builtin.command:
        argv: [/usr/local/bin/holdfast, federation, join, "{{ holdfast_cluster }}"]
        stdin: "{{ holdfast_token.stdout | default('') }}"
      throttle: 1
      changed_when: true
      no_log: true
  rescue:
    - name: Report why the cluster did not join
      ansible.builtin.fail:
        msg: "{{ holdfast_cluster }} did not join: {{ ansible_failed_result.stderr | default('see the task above') }}"

- name: Set the cluster's labels
  when: holdfast_changes != []
  ansible.builtin.command:
    argv: "{{ ['/usr/local/bin/holdfast', 'federation', 'label', '--', holdfast_cluster] + holdfast_changes }}"
  delegate_to: "{{ holdfast_plan.host }}"
  changed_when: true
  vars:
    holdfast_changes: >-
      {{ hostvars[holdfast_plan.host].holdfast_member.known
         | holdfast.cluster.label_changes(holdfast_cluster, holdfast_member_labels) }}
