<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">
  <pacemakerd sys_from="pacemakerd" state="running" last_updated="2026-11-21 07:34:21Z"/>
  <summary>
    <stack type="corosync"/>
    <current_dc present="true" version="2.1.5-a3f44794f94" name="n1" id="1" with_quorum="true" mixed_version="false"/>
    <last_update time="Sat Nov 21 07:34:21 2026"/>
    <last_change time="Sat Nov 21 07:34:17 2026" user="root" client="crm_resource" origin="n1"/>
    <nodes_configured number="3"/>
    <resources_configured number="10" disabled="0" blocked="0"/>
    <cluster_options stonith-enabled="true" symmetric-cluster="true" no-quorum-policy="stop" maintenance-mode="false" stop-all-resources="false" stonith-timeout-ms="60000" priority-fencing-delay-ms="0"/>
  </summary>
  <nodes>
    <node name="n1" id="1" online="true" standby="false" standby_onfail="false" maintenance="false" pending="false" unclean="false" health="green" feature_set="3.16.1" shutdown="false" expected_up="true" is_dc="true" resources_running="4" type="member"/>
    <node name="n2" id="2" online="true" standby="false" standby_onfail="false" maintenance="false" pending="false" unclean="false" health="green" feature_set="3.16.1" shutdown="false" expected_up="true" is_dc="false" resources_running="4" type="member"/>
    <node name="n3" id="3" online="true" standby="true" standby_onfail="false" maintenance="false" pending="false" unclean="false" health="green" feature_set="3.16.1" shutdown="false" expected_up="true" is_dc="false" resources_running="0" type="member"/>
  </nodes>
  <resources>
    <clone id="rbd-one-clone" multi_state="true" unique="false" managed="true" disabled="false" failed="false" failure_ignored="false">
      <resource id="rbd-one" resource_agent="ocf:keepone:rbd" role="Promoted" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
        <node name="n2" id="2" cached="true"/>
      </resource>
      <resource id="rbd-one" resource_agent="ocf:keepone:rbd" role="Unpromoted" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
        <node name="n1" id="1" cached="true"/>
      </resource>
      <resource id="rbd-one" resource_agent="ocf:keepone:rbd" role="Stopped" active="false" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="0"/>
    </clone>
    <group id="one" number_resources="2" managed="true" disabled="false">
      <resource id="fs-one" resource_agent="ocf:heartbeat:Dummy" role="Started" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
        <node name="n2" id="2" cached="true"/>
      </resource>
      <resource id="container-one" resource_agent="ocf:keepone:container" role="Started" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
        <node name="n2" id="2" cached="true"/>
      </resource>
    </group>
    <clone id="controller-clone" multi_state="false" unique="false" managed="true" disabled="false" failed="false" failure_ignored="false">
      <resource id="controller" resource_agent="ocf:keepone:controller" role="Started" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
        <node name="n2" id="2" cached="true"/>
      </resource>
      <resource id="controller" resource_agent="ocf:keepone:controller" role="Started" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
        <node name="n1" id="1" cached="true"/>
      </resource>
      <resource id="controller" resource_agent="ocf:keepone:controller" role="Stopped" active="false" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="0"/>
    </clone>
    <resource id="other" resource_agent="ocf:heartbeat:Dummy" role="Started" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
      <node name="n1" id="1" cached="true"/>
    </resource>
    <resource id="fence" resource_agent="stonith:fence_dummy" role="Started" active="true" orphaned="false" blocked="false" managed="true" failed="false" failure_ignored="false" nodes_running_on="1">
      <node name="n1" id="1" cached="true"/>
    </resource>
  </resources>
  <node_attributes>
    <node name="n1">
      <attribute name="keepone-one" value="1"/>
      <attribute name="master-rbd-one" value="5"/>
    </node>
    <node name="n2">
      <attribute name="master-rbd-one" value="10"/>
    </node>
    <node name="n3">
      <attribute name="keepone-one" value="0"/>
    </node>
  </node_attributes>
  <node_history>
    <node name="n2">
      <resource_history id="rbd-one" orphan="false" migration-threshold="1000000">
        <operation_history call="33" task="promote" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="43ms" queue-time="0ms"/>
        <operation_history call="34" task="monitor" rc="8" rc_text="promoted" interval="10000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="18ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="fs-one" orphan="false" migration-threshold="1000000">
        <operation_history call="39" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:34:18 2026" exec-time="10ms" queue-time="0ms"/>
        <operation_history call="40" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:34:18 2026" exec-time="10ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="container-one" orphan="false" migration-threshold="1000000">
        <operation_history call="41" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:34:18 2026" exec-time="12ms" queue-time="0ms"/>
        <operation_history call="42" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:34:18 2026" exec-time="10ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="controller" orphan="false" migration-threshold="1000000">
        <operation_history call="29" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="17ms" queue-time="0ms"/>
        <operation_history call="30" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="36ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="other" orphan="false" migration-threshold="1000000">
        <operation_history call="31" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="12ms" queue-time="0ms"/>
        <operation_history call="37" task="stop" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:33:46 2026" exec-time="22ms" queue-time="1ms"/>
      </resource_history>
      <resource_history id="fence" orphan="false" migration-threshold="1000000">
        <operation_history call="38" task="stop" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:34:17 2026" exec-time="1ms" queue-time="0ms"/>
      </resource_history>
    </node>
    <node name="n1">
      <resource_history id="rbd-one" orphan="false" migration-threshold="1000000">
        <operation_history call="28" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="165ms" queue-time="0ms"/>
        <operation_history call="34" task="monitor" rc="0" rc_text="ok" interval="11000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="39ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="fs-one" orphan="false" migration-threshold="1000000">
        <operation_history call="30" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="41ms" queue-time="0ms"/>
        <operation_history call="42" task="stop" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:34:18 2026" exec-time="11ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="container-one" orphan="false" migration-threshold="1000000">
        <operation_history call="35" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="32ms" queue-time="0ms"/>
        <operation_history call="39" task="stop" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:34:17 2026" exec-time="43ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="controller" orphan="false" migration-threshold="1000000">
        <operation_history call="29" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="72ms" queue-time="0ms"/>
        <operation_history call="31" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:33:40 2026" exec-time="41ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="other" orphan="false" migration-threshold="1000000">
        <operation_history call="36" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:33:46 2026" exec-time="16ms" queue-time="0ms"/>
        <operation_history call="37" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sat Nov 21 07:33:46 2026" exec-time="26ms" queue-time="0ms"/>
      </resource_history>
      <resource_history id="fence" orphan="false" migration-threshold="1000000">
        <operation_history call="40" task="start" rc="0" rc_text="ok" last-rc-change="Sat Nov 21 07:34:18 2026" exec-time="51ms" queue-time="0ms"/>
      </resource_history>
    </node>
  </node_history>
  <bans>
    <ban id="cli-ban-other-on-n2" resource="other" node="n2" weight="-1000000" promoted-only="false" master_only="false"/>
  </bans>
  <status code="0" message="OK"/>
</pacemaker-result>
