---
# Creates a cluster, or joins that of keepone_member. The files contain secrets, so they are in memory, and only for this time.
- name: Enroll the node
  when: not ansible_check_mode
  block:
    - name: Create a private directory
      ansible.builtin.file:
        path: /run/keepone-ansible
        state: directory
        mode: "0700"

    - name: Write the answers
      ansible.builtin.template:
        src: answers.toml.j2
        dest: /run/keepone-ansible/answers.toml
        mode: "0600"
      diff: false

    - name: Run keepone init
      ansible.builtin.command: keepone init --yes --answers /run/keepone-ansible/answers.toml
      changed_when: true
      when: keepone_member | length == 0

    - name: Invite the node
      ansible.builtin.command: keepone node add --quiet --for 1h
      delegate_to: "{{ keepone_member or inventory_hostname }}"
      register: keepone_invitation
      changed_when: true
      failed_when: false
      no_log: true
      when: keepone_member | length > 0

    - name: Check the invitation
      ansible.builtin.assert:
        that: keepone_invitation.rc == 0
        fail_msg: "{{ keepone_member }} can't invite the node: {{ keepone_invitation.stderr | default('') }}"
        quiet: true
      when: keepone_member | length > 0

    - name: Write the invitation
      ansible.builtin.copy:
        content: "{{ keepone_invitation.stdout }}"
        dest: /run/keepone-ansible/invitation
        mode: "0600"
      no_log: true
      when: keepone_member | length > 0

    - name: Run keepone join
      ansible.builtin.command: keepone join --yes --line-file /run/keepone-ansible/invitation --answers /run/keepone-ansible/answers.toml
      changed_when: true
      throttle: 1
      when: keepone_member | length > 0
  always:
    - name: Remove the private directory
      ansible.builtin.file:
        path: /run/keepone-ansible
        state: absent
