<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="controller" version="0.5.0">
  <version>1.1</version>
  <longdesc lang="en">Tells Pacemaker on which nodes keepone can run its services. It runs as an anonymous clone. systemd runs keeponed itself.

Started: keeponed is healthy and its leader responds. For each service it publishes the node attribute keepone-SERVICE. A
location rule lets the service start where this attribute allows it. If keeponed is dead, the monitor fails and the attributes
of services that do not run here are deleted. Running services continue. Order services after this clone with kind=Optional:
a restart of keeponed is no reason to restart them.</longdesc>
  <shortdesc lang="en">tells Pacemaker where keepone can run services</shortdesc>
  <parameters>
    <parameter name="grace">
      <longdesc lang="en">How long keeponed may have no leader with a quorum before the monitor fails. An election takes about a second.</longdesc>
      <shortdesc lang="en">Seconds without a leader before the monitor fails</shortdesc>
      <content type="integer" default="15"/>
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
    <action name="start" timeout="20s"/>
    <action name="stop" timeout="20s"/>
    <action name="monitor" depth="0" timeout="20s" interval="10s"/>
    <action name="validate-all" timeout="5s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
