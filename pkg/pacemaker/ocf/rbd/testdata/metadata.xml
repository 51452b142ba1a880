<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="rbd" version="0.5.0">
  <version>1.1</version>
  <longdesc lang="en">Holds the RBD volume of a keepone service, as a promotable clone.

Started: this node is in the clone. It is promoted only if it can use the volume. Promoted: keepone has assigned the
service to this node, the node has the image's exclusive lock, and the volume is mapped. The parameter device is a
symbolic link to its block device, for ocf:heartbeat:Filesystem. Demoting and stopping need neither keeponed nor quorum
nor Ceph.

keepone decides which node may be promoted: it sets the promotion score, and refuses to promote any other node. The
cluster document must have manager = "pacemaker". Set promoted-max=1, interleave=true, notify=false.</longdesc>
  <shortdesc lang="en">RBD volume of a keepone service (promotable)</shortdesc>
  <parameters>
    <parameter name="service" unique="1" required="1">
      <longdesc lang="en">The name of the service in the cluster document.</longdesc>
      <shortdesc lang="en">Name of the service</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="device" unique="1">
      <longdesc lang="en">Promote creates this symbolic link to the mapped block device, and demote removes it. Empty: RUN_DIR/dev/SERVICE, which is /run/keepone/dev/SERVICE by default.</longdesc>
      <shortdesc lang="en">Symbolic link to the block device</shortdesc>
      <content type="string" default=""/>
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
    <action name="start" timeout="60s"/>
    <action name="stop" timeout="120s"/>
    <action name="promote" timeout="180s"/>
    <action name="demote" timeout="120s"/>
    <action name="monitor" depth="0" timeout="20s" interval="10s" role="Promoted"/>
    <action name="monitor" depth="0" timeout="20s" interval="11s" role="Unpromoted"/>
    <action name="notify" timeout="5s"/>
    <action name="validate-all" timeout="5s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
