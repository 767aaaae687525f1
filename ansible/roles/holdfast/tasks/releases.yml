---
# Only a leader of 0.4.0 carries on the release of an application that it has begun, and any control
# node may be the next leader.
- name: Wait for up to 30 minutes until no application is being released
  ansible.builtin.command:
    argv:
      - /usr/local/bin/holdfast
      - get
      - secrets
      - --all-namespaces
      - --selector=holdfast.dev/release-unfinished
      - --output=name
  changed_when: false
  register: holdfast_unfinished
  until: holdfast_unfinished.stdout | default('') == ''
  retries: 360
  delay: 5
  failed_when: holdfast_unfinished.stdout | default('') != ''
