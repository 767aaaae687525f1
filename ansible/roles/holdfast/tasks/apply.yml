---
# Runs `holdfast init` or `join` with the inventory's settings, as holdfast_action says. With
# holdfast_only_compare, it changes nothing, and holdfast_applied.steps says what it would do.
- name: "Run Holdfast's installer: {{ holdfast_action }}"
  holdfast.cluster.machine:
    action: "{{ holdfast_action }}"
    release: "{{ holdfast_release }}"
    settings: "{{ holdfast_settings }}"
    http_proxy: "{{ holdfast_http_proxy or '' }}"
    token: "{{ holdfast_token.stdout | default(omit) }}"
    flags: "{{ holdfast_install_flags + holdfast_more_flags | default([]) }}"
  check_mode: "{{ ansible_check_mode or holdfast_only_compare is defined }}"
  diff: "{{ ansible_diff_mode and holdfast_only_compare is not defined }}"
  register: holdfast_applied
  changed_when: holdfast_only_compare is not defined and holdfast_applied.steps | default('') != ''
