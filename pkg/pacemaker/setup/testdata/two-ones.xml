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
      <primitive id="container-one" class="ocf" provider="keepone" type="container">
        <instance_attributes id="container-one-params">
          <nvpair id="container-one-params-service" name="service" value="one"/>
          <nvpair id="container-one-params-mode" name="mode" value="whole"/>
          <nvpair id="container-one-params-attempts" name="attempts" value="3"/>
        </instance_attributes>
        <meta_attributes id="container-one-meta_attributes">
          <nvpair id="container-one-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
          <nvpair id="container-one-meta_attributes-failure-timeout" name="failure-timeout" value="600s"/>
          <nvpair id="container-one-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
        </meta_attributes>
        <operations>
          <op id="container-one-start" name="start" interval="0s" timeout="1080s"/>
          <op id="container-one-stop" name="stop" interval="0s" timeout="120s"/>
          <op id="container-one-monitor" name="monitor" interval="10s" timeout="20s"/>
          <op id="container-one-monitor-20" name="monitor" interval="30s" timeout="20s">
            <instance_attributes id="container-one-monitor-20-params">
              <nvpair id="container-one-monitor-20-params-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="20"/>
            </instance_attributes>
          </op>
        </operations>
      </primitive>
      <primitive id="container-two" class="ocf" provider="keepone" type="container">
        <instance_attributes id="container-two-params">
          <nvpair id="container-two-params-service" name="service" value="two"/>
          <nvpair id="container-two-params-mode" name="mode" value="whole"/>
          <nvpair id="container-two-params-attempts" name="attempts" value="3"/>
        </instance_attributes>
        <meta_attributes id="container-two-meta_attributes">
          <nvpair id="container-two-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
          <nvpair id="container-two-meta_attributes-failure-timeout" name="failure-timeout" value="600s"/>
          <nvpair id="container-two-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
        </meta_attributes>
        <operations>
          <op id="container-two-start" name="start" interval="0s" timeout="1520s"/>
          <op id="container-two-stop" name="stop" interval="0s" timeout="187s"/>
          <op id="container-two-monitor" name="monitor" interval="10s" timeout="20s"/>
          <op id="container-two-monitor-20" name="monitor" interval="30s" timeout="20s">
            <instance_attributes id="container-two-monitor-20-params">
              <nvpair id="container-two-monitor-20-params-OCF_CHECK_LEVEL" name="OCF_CHECK_LEVEL" value="20"/>
            </instance_attributes>
          </op>
        </operations>
      </primitive>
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
      <rsc_location id="eligible-container-one" rsc="container-one">
        <rule id="eligible-container-one-rule" score="-INFINITY" boolean-op="or">
          <expression id="eligible-container-one-defined" attribute="keepone-one" operation="not_defined"/>
          <expression id="eligible-container-one-value" attribute="keepone-one" operation="lt" type="integer" value="1"/>
        </rule>
      </rsc_location>
      <rsc_location id="location-container-one-n2" rsc="container-one" node="n2" score="20"/>
      <rsc_location id="location-container-one-n1" rsc="container-one" node="n1" score="10"/>
      <rsc_location id="eligible-container-two" rsc="container-two">
        <rule id="eligible-container-two-rule" score="-INFINITY" boolean-op="or">
          <expression id="eligible-container-two-defined" attribute="keepone-two" operation="not_defined"/>
          <expression id="eligible-container-two-value" attribute="keepone-two" operation="lt" type="integer" value="1"/>
        </rule>
      </rsc_location>
      <rsc_order id="order-keepone-controller-clone-container-one" first="keepone-controller-clone" first-action="start" then="container-one" then-action="start" kind="Optional"/>
      <rsc_order id="order-keepone-controller-clone-container-two" first="keepone-controller-clone" first-action="start" then="container-two" then-action="start" kind="Optional"/>
    </constraints>
    <fencing-topology>
      <fencing-level id="fencing-n1-1" target="n1" index="1" devices="fence-keepone"/>
      <fencing-level id="fencing-n2-1" target="n2" index="1" devices="fence-keepone"/>
    </fencing-topology>
  </configuration>
  <status/>
</cib>
