# promtool test rules keepone.rules.test.yml
#
# Each test lists all alerts that fire at a time, so it fails for a missing one and for one too many.
rule_files:
  - keepone.rules.yml
evaluation_interval: 1m
tests:
  # n1 loses its power in minute 10. The service moves to n2, and n1 returns in minute 40.
  - name: failover
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x9 0x29 1x90'}
      - {series: 'up{job="keepone",instance="n2"}', values: '1x130'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x9 stale _x28 1x90'}
      - {series: 'keepone_quorum{instance="n2"}', values: '1x130'}
      - {series: 'keepone_maintenance{instance="n2"}', values: '0x130'}
      - {series: 'keepone_shots_left{instance="n2"}', values: '3x9 2x120'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n1",instance="n2"}', values: '1x9 0x120'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n2",instance="n2"}', values: '0x9 1x120'}
      - {series: 'keepone_service_state{service="one",state="stopped",holder="",instance="n2"}', values: '0x130'}
      - {series: 'keepone_node_state{node="n1",state="online",instance="n2"}', values: '1x9 0x29 1x90'}
      - {series: 'keepone_node_state{node="n1",state="fenced",instance="n2"}', values: '0x9 1x29 0x90'}
      - {series: 'keepone_problems{severity="warning",instance="n2"}', values: '0x9 2x29 0x90'}
      - {series: 'keepone_failovers_total{service="one",instance="n1"}', values: '0x9 stale _x28 1x90'}
      - {series: 'keepone_failovers_total{service="one",instance="n2"}', values: '0x9 1x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeFailover",alertstate="firing",service="one",severity="warning"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeFailover",alertstate="firing",service="one",severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="KeeponeNodeLost",alertstate="firing",node="n1",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 120m}
    alert_rule_test:
      - eval_time: 30m
        alertname: KeeponeNodeLost
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations:
              summary: Node n1 is lost
              description: Node n1 has not been online for 15 minutes. Services run on the other nodes, but the cluster survives fewer failures until it is back. keepone powers it on only if the cluster document says so.
              runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponenodelost

  # n1 is cut off with an old view, in which it runs the service. The others know that it is blocked.
  # Another cluster is healthy, and a service that an operator stopped is not down.
  - name: service down
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1",cluster="garage"}', values: '1x20'}
      - {series: 'up{job="keepone",instance="n2",cluster="garage"}', values: '1x20'}
      - {series: 'up{job="keepone",instance="m1",cluster="attic"}', values: '1x20'}
      - {series: 'keepone_quorum{instance="n1",cluster="garage"}', values: '1x4 0x15'}
      - {series: 'keepone_quorum{instance="n2",cluster="garage"}', values: '1x20'}
      - {series: 'keepone_quorum{instance="m1",cluster="attic"}', values: '1x20'}
      - {series: 'keepone_maintenance{instance="n1",cluster="garage"}', values: '1x20'}
      - {series: 'keepone_maintenance{instance="n2",cluster="garage"}', values: '0x20'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n1",instance="n1",cluster="garage"}', values: '1x20'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n1",instance="n2",cluster="garage"}', values: '1x4 0x15'}
      - {series: 'keepone_service_state{service="one",state="blocked",holder="",instance="n2",cluster="garage"}', values: '0x4 1x15'}
      - {series: 'keepone_service_state{service="one",state="stopped",holder="",instance="n2",cluster="garage"}', values: '0x20'}
      - {series: 'keepone_service_state{service="two",state="running",holder="n2",instance="n2",cluster="garage"}', values: '0x20'}
      - {series: 'keepone_service_state{service="two",state="stopped",holder="",instance="n2",cluster="garage"}', values: '1x20'}
      - {series: 'keepone_problems{severity="critical",instance="n2",cluster="garage"}', values: '0x4 1x15'}
      - {series: 'keepone_service_state{service="one",state="running",holder="m1",instance="m1",cluster="attic"}', values: '1x20'}
      - {series: 'keepone_shots_left{instance="n1",cluster="garage"}', values: '0x20'}
      - {series: 'keepone_shots_left{instance="n2",cluster="garage"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 6m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeServiceDown",alertstate="firing",cluster="garage",service="one",severity="critical"}', value: 1}
    alert_rule_test:
      - eval_time: 15m
        alertname: KeeponeServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, service: one, cluster: garage}
            exp_annotations:
              summary: one is down in cluster garage
              description: one has not run on any node for 2 minutes. A failover takes a few seconds, so keepone is probably waiting for you. `keepone status` on any node says what to do.
              runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponeservicedown

  # Planned work until minute 90: a node is off, and the service is down. Then it is forgotten.
  - name: maintenance mode
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x180'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x180'}
      - {series: 'keepone_maintenance{instance="n1"}', values: '1x89 0x90'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n1",instance="n1"}', values: '0x180'}
      - {series: 'keepone_node_state{node="n2",state="down",instance="n1"}', values: '1x180'}
      - {series: 'keepone_problems{severity="warning",instance="n1"}', values: '3x180'}
      - {series: 'keepone_problems{severity="critical",instance="n1"}', values: '1x180'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 89m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 110m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeServiceDown",alertstate="firing",service="one",severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="KeeponeNodeLost",alertstate="firing",node="n2",severity="warning"}', value: 1}

  # A running service has no network, and later a backup is late.
  - name: problems of a running service
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x120'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x120'}
      - {series: 'keepone_maintenance{instance="n1"}', values: '0x120'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n1",instance="n1"}', values: '1x120'}
      - {series: 'keepone_node_state{node="n1",state="down",instance="n1"}', values: '0x120'}
      - {series: 'keepone_problems{severity="critical",instance="n1"}', values: '0x4 1x9 0x105'}
      - {series: 'keepone_problems{severity="warning",instance="n1"}', values: '0x20 1x99'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeCriticalProblem",alertstate="firing",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 75m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 85m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeNeedsAttention",alertstate="firing",severity="warning"}', value: 1}

  # Two of three nodes lose their power in minute 10.
  - name: quorum lost
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x30'}
      - {series: 'up{job="keepone",instance="n2"}', values: '1x9 0x20'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x9 0x20'}
      - {series: 'keepone_quorum{instance="n2"}', values: '1x9 stale'}
      - {series: 'keepone_maintenance{instance="n1"}', values: '0x30'}
      - {series: 'keepone_service_state{service="one",state="running",holder="n2",instance="n1"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeNoQuorum",alertstate="firing",severity="critical"}', value: 1}

  # Work on the switch in maintenance mode. It is still broken after an hour.
  - name: quorum lost in maintenance mode
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x120'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x9 0x110'}
      - {series: 'keepone_maintenance{instance="n1"}', values: '0x4 1x115'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 60m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeNoQuorum",alertstate="firing",severity="critical"}', value: 1}

  # All nodes of one cluster are down from minute 10 on. The other one is being worked on.
  - name: nothing answers
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1",cluster="garage"}', values: '1x9 0x110'}
      - {series: 'up{job="keepone",instance="n2",cluster="garage"}', values: '1x9 0x110'}
      - {series: 'keepone_quorum{instance="n1",cluster="garage"}', values: '1x9 stale'}
      - {series: 'keepone_maintenance{instance="n1",cluster="garage"}', values: '0x9 stale'}
      - {series: 'up{job="keepone",instance="m1",cluster="attic"}', values: '1x9 0x110'}
      - {series: 'keepone_maintenance{instance="m1",cluster="attic"}', values: '1x9 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeUnreachable",alertstate="firing",cluster="garage",severity="critical"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeUnreachable",alertstate="firing",cluster="garage",severity="critical"}', value: 1}
          - {labels: 'ALERTS{alertname="KeeponeUnreachable",alertstate="firing",cluster="attic",severity="critical"}', value: 1}

  - name: no targets
    interval: 1m
    input_series:
      - {series: 'up{job="node",instance="n1"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeUnreachable",alertstate="firing",job="keepone",severity="critical"}', value: 1}

  - name: power-off limit and a full volume
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x60'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x60'}
      - {series: 'keepone_shots_left{instance="n1"}', values: '1x9 0x9 1x40'}
      - {series: 'keepone_volume_used_bytes{service="one",holder="n1",instance="n1"}', values: '89x29 95x30'}
      - {series: 'keepone_volume_size_bytes{service="one",holder="n1",instance="n1"}', values: '100x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponePowerOffLimit",alertstate="firing",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 32m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 45m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeVolumeAlmostFull",alertstate="firing",service="one",severity="critical"}', value: 1}
    alert_rule_test:
      - eval_time: 45m
        alertname: KeeponeVolumeAlmostFull
        exp_alerts:
          - exp_labels: {severity: critical, service: one}
            exp_annotations:
              summary: The volume of one is 95% full
              description: When the volume is full, one fails on every node, and a failover does not help. Free space in the container, or grow the volume. It can be grown while the service runs.
              runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponevolumealmostfull

  - name: VMs lose their protection, briefly and then for long, with a failover in between
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x60'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x60'}
      - {series: 'keepone_protection_vms_at_risk{service="one",instance="n1"}', values: '1x9 0x9 2x9 stale _ 2x17 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 34m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 36m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeVMsUnprotected",alertstate="firing",service="one",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 51m}

  - name: the protection of a running and of a stopped front-end is unknown
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x60'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x60'}
      - {series: 'keepone_maintenance{instance="n1"}', values: '0x39 1x20'}
      - {series: 'keepone_service_state{service="one",state="running",instance="n1"}', values: '1x60'}
      - {series: 'keepone_service_state{service="two",state="running",instance="n1"}', values: '0x60'}
      - {series: 'keepone_service_state{service="two",state="stopped",instance="n1"}', values: '1x60'}
      - {series: 'keepone_protection_known{service="one",instance="n1"}', values: '0x60'}
      - {series: 'keepone_protection_known{service="two",instance="n1"}', values: '0x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 31m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeProtectionUnknown",alertstate="firing",service="one",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 45m}

  - name: the VMs of one host restart at once, and two of another host stay down
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x40'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x40'}
      - {series: 'keepone_guests_down{service="one",host="kvm1",instance="n1"}', values: '_x2 9 0x36'}
      - {series: 'keepone_guests_down{service="one",host="kvm2",instance="n1"}', values: '_x10 7 2x19 stale'}
      - {series: 'keepone_problems{severity="critical",instance="n1"}', values: '0x9 1x20 0x9'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeVMsDown",alertstate="firing",service="one",host="kvm2",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 35m}

  - name: an outage in which n3 is powered off to save the battery, until the battery is low
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x120'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x120'}
      - {series: 'keepone_ups_on_battery{ups="rack",instance="n1"}', values: '0x4 1x94 0x20'}
      - {series: 'keepone_node_state{node="n3",state="down",instance="n1"}', values: '0x9 1x19 0x90'}
      - {series: 'keepone_problems{severity="warning",instance="n1"}', values: '0x4 1x84 0x30'}
      - {series: 'keepone_problems{severity="critical",instance="n1"}', values: '0x89 1x19 0x10'}
      - {series: 'keepone_power_shutdown{cause="battery",instance="n1"}', values: '0x89 1x19 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 28m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeOnBattery",alertstate="firing",ups="rack",severity="warning"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 89m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeOnBattery",alertstate="firing",ups="rack",severity="warning"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 98m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeBatteryLow",alertstate="firing",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 115m}

  - name: a roll with a slow reboot, which then halts for two hours
    interval: 1m
    input_series:
      - {series: 'up{job="keepone",instance="n1"}', values: '1x180'}
      - {series: 'keepone_quorum{instance="n1"}', values: '1x180'}
      - {series: 'keepone_roll_state{state="running",instance="n1"}', values: '1x39 0x140'}
      - {series: 'keepone_roll_state{state="halted",instance="n1"}', values: '0x39 1x119 0x20'}
      - {series: 'keepone_node_state{node="n2",state="down",instance="n1"}', values: '0x4 1x24 0x150'}
      - {series: 'keepone_problems{severity="warning",instance="n1"}', values: '0x39 1x119 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 28m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 150m
        exp_samples:
          - {labels: 'ALERTS{alertname="KeeponeRollHalted",alertstate="firing",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 170m}
