---
galaxy_info:
  role_name: keepone
  author: keepone maintainers
  description: Installs keepone, and forms a cluster of its nodes
  license: Apache-2.0
  min_ansible_version: "2.14"
dependencies: []
