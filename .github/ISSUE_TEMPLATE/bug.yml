name: Bug report
description: keepone has done something wrong, or has not done what it should
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately instead. SECURITY.md says how.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the time, the commands with their output, and what happened to the front-end and the VMs.
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Support bundle
      description: >-
        Run `sudo keepone support-bundle` on any node, and attach the archive. It needs no quorum. It contains no password or key of
        keepone, but names and addresses, so read it first. Without a cluster, paste the output of `keepone --version`.
    validations:
      required: true
  - type: textarea
    id: hardware
    attributes:
      label: Hardware
      description: >-
        The models of the servers, BMCs, switches, PDUs and UPSes. keepone is tested on virtual hardware, so reports from physical
        servers help most.
