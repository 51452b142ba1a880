---
- name: Check the inventory
  ansible.builtin.assert:
    that: inventory_hostname in groups[keepone_group] | default([])
    fail_msg: "{{ inventory_hostname }} is not in the group {{ keepone_group }}. Add it, or set keepone_group."
    quiet: true

- name: Install keepone
  ansible.builtin.import_tasks: package.yml

- name: Check whether the node is in a cluster
  ansible.builtin.stat:
    path: /var/lib/keepone/pki
  register: keepone_identity

- name: Find the members
  ansible.builtin.set_fact:
    keepone_checked: "{{ checked }}"
    keepone_members: "{{ checked | map('extract', hostvars) | selectattr('keepone_identity.stat.exists') | map(attribute='inventory_hostname') | list }}"
  vars:
    checked: "{{ groups[keepone_group] | select('in', ansible_play_batch) | list }}"

# A node that was not checked may be a member, and a second cluster would compete for its volume.
- name: Check that no cluster can exist yet
  ansible.builtin.assert:
    that: keepone_members | length > 0 or keepone_checked | length == groups[keepone_group] | length
    fail_msg: >-
      No member of a cluster was found, and not all nodes of the group {{ keepone_group }} were checked. Include a member in the play,
      or all nodes for a new cluster.
    quiet: true

- name: Create the cluster
  ansible.builtin.include_tasks: enroll.yml
  vars:
    keepone_answers: "{{ keepone_cluster | combine(keepone_node) }}"
    keepone_member: ""
  when: keepone_members | length == 0 and inventory_hostname == keepone_checked[0]

- name: Add the node to the cluster
  ansible.builtin.include_tasks: enroll.yml
  vars:
    keepone_answers: "{{ keepone_node }}"
    keepone_member: "{{ (keepone_members + keepone_checked)[0] }}"
  when: not keepone_identity.stat.exists and inventory_hostname != (keepone_members + keepone_checked)[0]

- name: Check that keeponed responds
  ansible.builtin.command: keepone node list --output json
  register: keepone_nodes
  until: keepone_nodes.rc == 0
  retries: 30
  delay: 1
  changed_when: false
