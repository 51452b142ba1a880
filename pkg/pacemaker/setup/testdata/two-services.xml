<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="true"/>
        <nvpair id="cib-bootstrap-options-no-quorum-policy" name="no-quorum-policy" value="freeze"/>
        <nvpair id="cib-bootstrap-options-cluster-recheck-interval" name="cluster-recheck-interval" value="60s"/>
        <nvpair id="cib-bootstrap-options-transition-delay" name="transition-delay" value="100ms"/>
        <nvpair id="cib-bootstrap-options-stonith-timeout" name="stonith-timeout" value="60s"/>
      </cluster_property_set>
    </crm_config>
    <nodes/>
    <resources>
      <clone id="keepone-controller-clone">
        <meta_attributes id="keepone-controller-clone-meta_attributes">
          <nvpair id="keepone-controller-clone-meta_attributes-interleave" name="interleave" value="true"/>
        </meta_attributes>
        <primitive id="keepone-controller" class="ocf" provider="keepone" type="controller">
          <operations>
            <op id="keepone-controller-start" name="start" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="keepone-controller-stop" name="stop" interval="0s" timeout="20s" on-fail="ignore"/>
            <op id="keepone-controller-monitor" name="monitor" interval="10s" timeout="20s" on-fail="ignore"/>
          </operations>
        </primitive>
      </clone>
      <clone id="rbd-one-clone">
        <meta_attributes id="rbd-one-clone-meta_attributes">
          <nvpair id="rbd-one-clone-meta_attributes-promotable" name="promotable" value="true"/>
          <nvpair id="rbd-one-clone-meta_attributes-promoted-max" name="promoted-max" value="1"/>
          <nvpair id="rbd-one-clone-meta_attributes-promoted-node-max" name="promoted-node-max" value="1"/>
          <nvpair id="rbd-one-clone-meta_attributes-clone-node-max" name="clone-node-max" value="1"/>
          <nvpair id="rbd-one-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="rbd-one-clone-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
          <nvpair id="rbd-one-clone-meta_attributes-failure-timeout" name="failure-timeout" value="600s"/>
          <nvpair id="rbd-one-clone-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
        </meta_attributes>
        <primitive id="rbd-one" class="ocf" provider="keepone" type="rbd">
          <instance_attributes id="rbd-one-params">
            <nvpair id="rbd-one-params-service" name="service" value="one"/>
          </instance_attributes>
          <operations>
            <op id="rbd-one-start" name="start" interval="0s" timeout="60s"/>
            <op id="rbd-one-promote" name="promote" interval="0s" timeout="1080s"/>
            <op id="rbd-one-demote" name="demote" interval="0s" timeout="120s"/>
            <op id="rbd-one-stop" name="stop" interval="0s" timeout="120s"/>
            <op id="rbd-one-monitor-promoted" name="monitor" interval="10s" timeout="20s" role="Promoted"/>
            <op id="rbd-one-monitor-unpromoted" name="monitor" interval="11s" timeout="20s" role="Unpromoted"/>
          </operations>
        </primitive>
      </clone>
      <clone id="rbd-two-clone">
        <meta_attributes id="rbd-two-clone-meta_attributes">
          <nvpair id="rbd-two-clone-meta_attributes-promotable" name="promotable" value="true"/>
          <nvpair id="rbd-two-clone-meta_attributes-promoted-max" name="promoted-max" value="1"/>
          <nvpair id="rbd-two-clone-meta_attributes-promoted-node-max" name="promoted-node-max" value="1"/>
          <nvpair id="rbd-two-clone-meta_attributes-clone-node-max" name="clone-node-max" value="1"/>
          <nvpair id="rbd-two-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="rbd-two-clone-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
          <nvpair id="rbd-two-clone-meta_attributes-failure-timeout" name="failure-timeout" value="600s"/>
          <nvpair id="rbd-two-clone-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
        </meta_attributes>
        <primitive id="rbd-two" class="ocf" provider="keepone" type="rbd">
          <instance_attributes id="rbd-two-params">
            <nvpair id="rbd-two-params-service" name="service" value="two"/>
          </instance_attributes>
          <operations>
            <op id="rbd-two-start" name="start" interval="0s" timeout="60s"/>
            <op id="rbd-two-promote" name="promote" interval="0s" timeout="1520s"/>
            <op id="rbd-two-demote" name="demote" interval="0s" timeout="187s"/>
            <op id="rbd-two-stop" name="stop" interval="0s" timeout="187s"/>
            <op id="rbd-two-monitor-promoted" name="monitor" interval="10s" timeout="20s" role="Promoted"/>
            <op id="rbd-two-monitor-unpromoted" name="monitor" interval="11s" timeout="20s" role="Unpromoted"/>
          </operations>
        </primitive>
      </clone>
      <group id="group-one">
        <meta_attributes id="group-one-meta_attributes">
          <nvpair id="group-one-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
          <nvpair id="group-one-meta_attributes-failure-timeout" name="failure-timeout" value="600s"/>
          <nvpair id="group-one-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
        </meta_attributes>
        <primitive id="fs-one" class="ocf" provider="heartbeat" type="Filesystem">
          <instance_attributes id="fs-one-params">
            <nvpair id="fs-one-params-device" name="device" value="/run/keepone/dev/one"/>
            <nvpair id="fs-one-params-directory" name="directory" value="/var/lib/keepone/volumes/one"/>
            <nvpair id="fs-one-params-fstype" name="fstype" value="ext4"/>
            <nvpair id="fs-one-params-options" name="options" value="errors=remount-ro,data_err=abort,noatime,dirsync"/>
            <nvpair id="fs-one-params-run_fsck" name="run_fsck" value="force"/>
          </instance_attributes>
          <operations>
            <op id="fs-one-start" name="start" interval="0s" timeout="180s"/>
            <op id="fs-one-stop" name="stop" interval="0s" timeout="60s" on-fail="ignore"/>
            <op id="fs-one-monitor" name="monitor" interval="20s" timeout="40s"/>
          </operations>
        </primitive>
        <primitive id="container-one" class="ocf" provider="keepone" type="container">
          <instance_attributes id="container-one-params">
            <nvpair id="container-one-params-service" name="service" value="one"/>
            <nvpair id="container-one-params-mode" name="mode" value="container"/>
            <nvpair id="container-one-params-attempts" name="attempts" value="3"/>
          </instance_attributes>
          <operations>
            <op id="container-one-start" name="start" interval="0s" timeout="180s"/>
            <op id="container-one-stop" name="stop" interval="0s" timeout="120s"/>
            <op id="container-one-monitor" name="monitor" interval="10s" timeout="20s"/>
            <op id="container-one-monitor-20" name="monitor" interval="30s" timeout="20s">
              <instance_attributes id="container-one-monitor-20-params">
                <nvpair id="container-one-monitor-20-params-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="20"/>
              </instance_attributes>
            </op>
          </operations>
        </primitive>
      </group>
      <group id="group-two">
        <meta_attributes id="group-two-meta_attributes">
          <nvpair id="group-two-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
          <nvpair id="group-two-meta_attributes-failure-timeout" name="failure-timeout" value="600s"/>
          <nvpair id="group-two-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
        </meta_attributes>
        <primitive id="fs-two" class="ocf" provider="heartbeat" type="Filesystem">
          <instance_attributes id="fs-two-params">
            <nvpair id="fs-two-params-device" name="device" value="/run/keepone/dev/two"/>
            <nvpair id="fs-two-params-directory" name="directory" value="/var/lib/keepone/volumes/two"/>
            <nvpair id="fs-two-params-fstype" name="fstype" value="xfs"/>
            <nvpair id="fs-two-params-options" name="options" value="noatime,dirsync,nouuid"/>
          </instance_attributes>
          <operations>
            <op id="fs-two-start" name="start" interval="0s" timeout="620s"/>
            <op id="fs-two-stop" name="stop" interval="0s" timeout="60s" on-fail="ignore"/>
            <op id="fs-two-monitor" name="monitor" interval="20s" timeout="40s"/>
          </operations>
        </primitive>
        <primitive id="container-two" class="ocf" provider="keepone" type="container">
          <instance_attributes id="container-two-params">
            <nvpair id="container-two-params-service" name="service" value="two"/>
            <nvpair id="container-two-params-mode" name="mode" value="container"/>
            <nvpair id="container-two-params-attempts" name="attempts" value="3"/>
          </instance_attributes>
          <operations>
            <op id="container-two-start" name="start" interval="0s" timeout="620s"/>
            <op id="container-two-stop" name="stop" interval="0s" timeout="187s"/>
            <op id="container-two-monitor" name="monitor" interval="10s" timeout="20s"/>
            <op id="container-two-monitor-20" name="monitor" interval="30s" timeout="20s">
              <instance_attributes id="container-two-monitor-20-params">
                <nvpair id="container-two-monitor-20-params-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="20"/>
              </instance_attributes>
            </op>
          </operations>
        </primitive>
      </group>
      <primitive id="fence-keepone" class="stonith" type="fence_keepone">
        <instance_attributes id="fence-keepone-params">
          <nvpair id="fence-keepone-params-pcmk_reboot_timeout" name="pcmk_reboot_timeout" value="60s"/>
          <nvpair id="fence-keepone-params-pcmk_off_timeout" name="pcmk_off_timeout" value="60s"/>
          <nvpair id="fence-keepone-params-pcmk_host_check" name="pcmk_host_check" value="dynamic-list"/>
          <nvpair id="fence-keepone-params-spare_vms" name="spare_vms" value="1"/>
        </instance_attributes>
        <operations>
          <op id="fence-keepone-monitor" name="monitor" interval="60s" timeout="30s"/>
        </operations>
      </primitive>
    </resources>
    <constraints>
      <rsc_location id="eligible-rbd-one-clone" rsc="rbd-one-clone">
        <rule id="eligible-rbd-one-clone-rule" score="-INFINITY" boolean-op="or">
          <expression id="eligible-rbd-one-clone-defined" attribute="keepone-one" operation="not_defined"/>
          <expression id="eligible-rbd-one-clone-value" attribute="keepone-one" operation="lt" type="integer" value="1"/>
        </rule>
      </rsc_location>
      <rsc_location id="eligible-rbd-two-clone" rsc="rbd-two-clone">
        <rule id="eligible-rbd-two-clone-rule" score="-INFINITY" boolean-op="or">
          <expression id="eligible-rbd-two-clone-defined" attribute="keepone-two" operation="not_defined"/>
          <expression id="eligible-rbd-two-clone-value" attribute="keepone-two" operation="lt" type="integer" value="1"/>
        </rule>
      </rsc_location>
      <rsc_order id="order-rbd-one-clone-group-one" first="rbd-one-clone" first-action="promote" then="group-one" then-action="start" kind="Mandatory"/>
      <rsc_order id="order-keepone-controller-clone-rbd-one-clone" first="keepone-controller-clone" first-action="start" then="rbd-one-clone" then-action="start" kind="Optional"/>
      <rsc_order id="order-rbd-two-clone-group-two" first="rbd-two-clone" first-action="promote" then="group-two" then-action="start" kind="Mandatory"/>
      <rsc_order id="order-keepone-controller-clone-rbd-two-clone" first="keepone-controller-clone" first-action="start" then="rbd-two-clone" then-action="start" kind="Optional"/>
      <rsc_colocation id="colocation-group-one" rsc="group-one" with-rsc="rbd-one-clone" with-rsc-role="Promoted" score="INFINITY"/>
      <rsc_colocation id="colocation-group-two" rsc="group-two" with-rsc="rbd-two-clone" with-rsc-role="Promoted" score="INFINITY"/>
    </constraints>
    <fencing-topology>
      <fencing-level id="fencing-n1-1" target="n1" index="1" devices="fence-keepone"/>
      <fencing-level id="fencing-n2-1" target="n2" index="1" devices="fence-keepone"/>
    </fencing-topology>
  </configuration>
  <status/>
</cib>
