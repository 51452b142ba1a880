# Alerts for keepone. docs/how-to/prometheus.md explains how to use them, and docs/reference/alerts.md what to do for each one.
#
# Every node exports the whole cluster, so each rule combines what the nodes report. A node that is cut
# off from the leader has an old view. It does not count, because its keepone_quorum is 0. The label
# "cluster" comes from the scrape configuration. With a single cluster it may be missing.
groups:
  - name: keepone
    rules:
      - alert: KeeponeServiceDown
        expr: |
          max by (cluster, service) (
            keepone_service_state{state=~"running|stopped"} and on (cluster, instance) keepone_quorum == 1
          ) == 0
          unless on (cluster)
            min by (cluster) (keepone_maintenance and on (cluster, instance) keepone_quorum == 1) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.service }} is down{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "{{ $labels.service }} has not run on any node for 2 minutes. A failover takes a few seconds, so keepone is probably waiting for you. `keepone status` on any node says what to do."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponeservicedown

      - alert: KeeponeNoQuorum
        expr: |
          max by (cluster) (keepone_quorum) == 0
          unless on (cluster) (
            min by (cluster) (keepone_maintenance) == 1
            and on (cluster) max by (cluster) (max_over_time(keepone_quorum[1h])) == 1
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "keepone has no quorum{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "No leader reaches a majority of the nodes. Running services may be paused or stopped, and none can be started. Power on the missing nodes, or repair the network between the nodes."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponenoquorum

      - alert: KeeponeUnreachable
        expr: |
          (
            max by (cluster) (up{job="keepone"}) == 0
            unless on (cluster) min by (cluster) (last_over_time(keepone_maintenance[1h])) == 1
          )
          or absent(up{job="keepone"})
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "No keepone node responds{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "Prometheus has not reached keepone on any node for 3 minutes. Either all nodes are down, or the network between them and Prometheus has failed. Check whether the front-end responds."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponeunreachable

      - alert: KeeponeVMsDown
        expr: |
          max by (cluster, service, host) (keepone_guests_down and on (cluster, instance) keepone_quorum == 1) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "VMs of {{ $labels.host }} are down{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "keepone has not been able to restart {{ $value }} of the VMs within 3 minutes of the loss of their host. `keepone status` on any node names them and says what to do."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponevmsdown

      - alert: KeeponeBatteryLow
        expr: |
          max by (cluster) (keepone_power_shutdown{cause="battery"} and on (cluster, instance) keepone_quorum == 1) == 1
        labels:
          severity: critical
        annotations:
          summary: "The battery ran low, and keepone has shut everything down{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "The VMs, the front-end and the nodes are shutting down, are off, or are starting again. The cluster starts by itself when the UPS has mains power and enough charge."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponebatterylow

      # For problems that no other alert covers, such as a running service that has lost its network.
      - alert: KeeponeCriticalProblem
        expr: |
          max by (cluster) (
            keepone_problems{severity="critical"} and on (cluster, instance) keepone_quorum == 1
          ) > 0
          unless on (cluster)
            min by (cluster) (
              max by (cluster, service) (
                keepone_service_state{state=~"running|stopped"} and on (cluster, instance) keepone_quorum == 1
              )
            ) == 0
          unless on (cluster)
            max by (cluster) (keepone_guests_down and on (cluster, instance) keepone_quorum == 1) > 0
          unless on (cluster)
            max by (cluster) (keepone_power_shutdown{cause="battery"} and on (cluster, instance) keepone_quorum == 1) == 1
          unless on (cluster)
            min by (cluster) (keepone_maintenance and on (cluster, instance) keepone_quorum == 1) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "keepone reports a critical problem{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "Services are running, but users may be unable to reach them, or they will stay down after the next failure. `keepone status` on any node names the problem and says what to do."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponecriticalproblem

      - alert: KeeponePowerOffLimit
        expr: |
          min by (cluster) (keepone_shots_left and on (cluster, instance) keepone_quorum == 1) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "keepone has reached its power-off limit{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "keepone has powered off as many nodes as it is permitted to within an hour. The next failover may have to wait for you. Look for a common cause, above all the network between the nodes and Ceph."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponepowerofflimit

      - alert: KeeponeVolumeAlmostFull
        expr: |
          max by (cluster, service) (
            keepone_volume_used_bytes / keepone_volume_size_bytes and on (cluster, instance) keepone_quorum == 1
          ) > 0.9
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The volume of {{ $labels.service }} is {{ $value | humanizePercentage }} full{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "When the volume is full, {{ $labels.service }} fails on every node, and a failover does not help. Free space in the container, or grow the volume. It can be grown while the service runs."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponevolumealmostfull

      - alert: KeeponeOnBattery
        expr: |
          max by (cluster, ups) (keepone_ups_on_battery and on (cluster, instance) keepone_quorum == 1) == 1
          unless on (cluster)
            max by (cluster) (keepone_power_shutdown{cause="battery"} and on (cluster, instance) keepone_quorum == 1) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.ups }} runs on its battery{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "Check the mains power. keepone shuts the cluster down by itself before the battery is empty. `keepone power status` shows the charge and the time that is left."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponeonbattery

      - alert: KeeponeRollHalted
        expr: |
          max by (cluster) (keepone_roll_state{state="halted"} and on (cluster, instance) keepone_quorum == 1) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A roll has halted{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "The roll waits for an operator, and one node may be out of use. `keepone roll status` shows the cause."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponerollhalted

      - alert: KeeponeFailover
        expr: |
          max by (cluster, service) (increase(keepone_failovers_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.service }} has moved to another node after a failure{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "No immediate action is needed unless another alert fires. Find out why the old node failed: `keepone history` and `keepone explain ID`."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponefailover

      # A roll reboots nodes, and keepone may power some off to save the battery. A roll halts if a node stays away.
      - alert: KeeponeNodeLost
        expr: |
          max by (cluster, node) (
            keepone_node_state{state!="online"} and on (cluster, instance) keepone_quorum == 1
          ) == 1
          unless on (cluster)
            max by (cluster) (keepone_roll_state{state="running"} and on (cluster, instance) keepone_quorum == 1) == 1
          unless on (cluster)
            max by (cluster) (keepone_ups_on_battery and on (cluster, instance) keepone_quorum == 1) == 1
          unless on (cluster)
            min by (cluster) (keepone_maintenance and on (cluster, instance) keepone_quorum == 1) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} is lost{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "Node {{ $labels.node }} has not been online for 15 minutes. Services run on the other nodes, but the cluster survives fewer failures until it is back. keepone powers it on only if the cluster document says so."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponenodelost

      # keepone leaves planned work and lost hosts out of this metric. The range bridges the gap after a failover.
      - alert: KeeponeVMsUnprotected
        expr: |
          min by (cluster, service) (last_over_time(keepone_protection_vms_at_risk[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "VMs of {{ $labels.service }} are not protected{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "{{ $value }} of the running VMs may stay down if their host fails. `keepone vm list --unprotected` shows the reasons and what to do."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponevmsunprotected

      - alert: KeeponeProtectionUnknown
        expr: |
          max by (cluster, service) (
            keepone_protection_known and on (cluster, instance) keepone_quorum == 1
          ) == 0
          and on (cluster, service)
            max by (cluster, service) (keepone_service_state{state="running"}) == 1
          unless on (cluster)
            min by (cluster) (keepone_maintenance and on (cluster, instance) keepone_quorum == 1) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The protection of the VMs of {{ $labels.service }} is unknown{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "The front-end is running, but keepone has not been able to check its VMs for 30 minutes. A restart of VMs may fail for the same reason. `keepone vm list` shows the error."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponeprotectionunknown

      # Backups, BMCs, links, certificates, notifications: every problem in status that can wait.
      - alert: KeeponeNeedsAttention
        expr: |
          max by (cluster) (
            keepone_problems{severity="warning"} and on (cluster, instance) keepone_quorum == 1
          ) > 0
          unless on (cluster)
            max by (cluster) (
              keepone_node_state{state!="online"} and on (cluster, instance) keepone_quorum == 1
            ) == 1
          unless on (cluster)
            max by (cluster) (keepone_roll_state{state="halted"} and on (cluster, instance) keepone_quorum == 1) == 1
          unless on (cluster)
            max by (cluster) (keepone_ups_on_battery and on (cluster, instance) keepone_quorum == 1) == 1
          unless on (cluster)
            min by (cluster) (keepone_maintenance and on (cluster, instance) keepone_quorum == 1) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "keepone reports problems that can wait{{ with $labels.cluster }} in cluster {{ . }}{{ end }}"
          description: "Services are running, but something has needed attention for an hour, such as a late backup, a BMC or a link. `keepone status` on any node lists the problems and says what to do."
          runbook_url: https://github.com/keepone-ha/keepone/blob/main/docs/reference/alerts.md#keeponeneedsattention
