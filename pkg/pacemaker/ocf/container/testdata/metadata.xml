<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="container" version="0.5.0">
  <version>1.1</version>
  <longdesc lang="en">Runs the container of a keepone service.

With mode=whole this resource manages everything: lock, mapping, mount and container. With mode=container the volume is
mapped by the promoted resource ocf:keepone:rbd and mounted by ocf:heartbeat:Filesystem. It stays mounted after a stop.

A start needs keepone's permission. A stop needs neither keeponed nor quorum nor Ceph, and succeeds only when no process
of the service can run. The cluster document must have manager = "pacemaker".

Monitors by OCF_CHECK_LEVEL: 0 checks that the container's init runs, 10 also the volume, 20 also the front-end's
probes. Without keeponed, 10 and 20 check only what the kernel shows.</longdesc>
  <shortdesc lang="en">Container of a keepone service</shortdesc>
  <parameters>
    <parameter name="service" unique="1" required="1">
      <longdesc lang="en">The name of the service in the cluster document.</longdesc>
      <shortdesc lang="en">Name of the service</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="mode">
      <longdesc lang="en">whole: this resource manages the lock, mapping, mount and container. container: other resources map and mount the volume first.</longdesc>
      <shortdesc lang="en">whole or container</shortdesc>
      <content type="string" default="whole"/>
    </parameter>
    <parameter name="attempts">
      <longdesc lang="en">After this many failed attempts on the node, all within the timeout, the start fails for Pacemaker. Pacemaker then tries other nodes, and this one again after failure-timeout.</longdesc>
      <shortdesc lang="en">Number of start attempts on a node</shortdesc>
      <content type="integer" default="1"/>
    </parameter>
    <parameter name="run_dir">
      <longdesc lang="en">Directory of keepone's records since the node booted: run_dir of the node file.</longdesc>
      <shortdesc lang="en">keepone's run directory</shortdesc>
      <content type="string" default="/run/keepone"/>
    </parameter>
    <parameter name="socket">
      <longdesc lang="en">The socket that keeponed listens on. Empty: keeponed.sock in the run directory.</longdesc>
      <shortdesc lang="en">keeponed's socket</shortdesc>
      <content type="string" default=""/>
    </parameter>
  </parameters>
  <actions>
    <action name="start" timeout="180s"/>
    <action name="stop" timeout="120s"/>
    <action name="monitor" depth="0" timeout="20s" interval="10s"/>
    <action name="monitor" depth="10" timeout="20s" interval="21s"/>
    <action name="monitor" depth="20" timeout="20s" interval="32s"/>
    <action name="validate-all" timeout="5s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
