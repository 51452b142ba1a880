---
# The package file on the machine that runs Ansible. If it is empty, keepone is installed from the nodes' apt sources.
keepone_package: ""

# The inventory group with all nodes of the cluster.
keepone_group: keepone

# Answers about the cluster, Ceph and the front-end, with the keys of /usr/share/doc/keepone/examples/answers.toml. They are used
# once, when the cluster is created.
keepone_cluster: {}

# Answers about one node, such as links, bmc-address, bmc-user and bmc-password. They are used once, when the node is added.
keepone_node: {}
