---
# An example. It can be part of the inventory of one-deploy, whose KVM hosts are in the group "node".
keepone:
  vars:
    keepone_package: keepone_0.5.0_amd64.deb
    keepone_cluster:
      cluster: garage
      bridge: br0
      address: 10.0.0.50
      address-taken: true  # by the front-end that is to be adopted
    keepone_node:
      links: "{{ links }}"
      bmc-address: "{{ bmc }}"
      bmc-user: keepone
      bmc-password: "{{ vault_bmc_password }}"  # from ansible-vault
  hosts:
    n1: {links: [10.0.0.1, 10.1.0.1], bmc: 10.1.0.101}
    n2: {links: [10.0.0.2, 10.1.0.2], bmc: 10.1.0.102}
    n3: {links: [10.0.0.3, 10.1.0.3], bmc: 10.1.0.103}
