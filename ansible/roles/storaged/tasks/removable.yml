---
# Fails if the host holdfast_leaving has a disk or a monitor of the pool. This runs on a control node.
- name: List the nodes that the pool needs
  ansible.builtin.command:
    argv:
      - /usr/local/bin/holdfast
      - get
      - storagepools.holdfast.dev
      - >-
        --output=jsonpath={.items[*].status.disks[?(@.state!="Released")].disk.node}
        {.items[*].status.monitors[*].node}
  check_mode: false
  changed_when: false
  register: storaged_listed
  # Earlier releases do not have this resource type.
  failed_when: storaged_listed.rc != 0 and 'storagepools' not in storaged_listed.stderr

- name: Fail if the pool needs the machine
  when: holdfast_leaving_name in storaged_listed.stdout.split()
  ansible.builtin.fail:
    msg: >-
      {{ holdfast_leaving }} holds copies of replicated volumes: first run `holdfast storage remove
      {{ holdfast_leaving_name }}` or `holdfast storage replace {{ holdfast_leaving_name }} NODE=DISK`
