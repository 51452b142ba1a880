<?xml version="1.0" ?>
<resource-agent name="fence_keepone" shortdesc="Fence agent for nodes of a keepone cluster">
<longdesc>fence_keepone requests that keepone fence a node. The cluster commits one fence, however often the agent is called. The agent reports success only with a proof for the whole node: the BMC reports twice that the power is off, the node has rebooted, or an operator has confirmed the fence. If keeponed is not running on this node, the agent contacts the other nodes. Without a keepone leader the agent powers the node off itself, if corosync is quorate on this node.</longdesc>
<vendor-url>https://github.com/keepone-ha/keepone</vendor-url>
<parameters>
	<parameter name="action" unique="0" required="1">
		<getopt mixed="-o, --action=[action]" />
		<content type="string" default="reboot" />
		<shortdesc lang="en">Fencing action</shortdesc>
	</parameter>
	<parameter name="plug" unique="0" required="0" obsoletes="port">
		<getopt mixed="-n, --plug=[node]" />
		<content type="string" />
		<shortdesc lang="en">Name of the node in the cluster document</shortdesc>
	</parameter>
	<parameter name="port" unique="0" required="0" deprecated="1">
		<getopt mixed="--port=[node]" />
		<content type="string" />
		<shortdesc lang="en">Name of the node</shortdesc>
	</parameter>
	<parameter name="nodename" unique="0" required="0">
		<getopt mixed="-N, --nodename=[node]" />
		<content type="string" />
		<shortdesc lang="en">Name of the node, if plug is not given</shortdesc>
	</parameter>
	<parameter name="method" unique="0" required="0">
		<getopt mixed="-m, --method=[method]" />
		<content type="select" default="onoff">
			<option value="onoff" />
		</content>
		<shortdesc lang="en">Fencing method: the power-off is proven before the power-on, never a power cycle</shortdesc>
	</parameter>
	<parameter name="delay" unique="0" required="0">
		<getopt mixed="-d, --delay=[seconds]" />
		<content type="second" default="0" />
		<shortdesc lang="en">Delay before off and reboot</shortdesc>
	</parameter>
	<parameter name="alone_delay" unique="0" required="0">
		<getopt mixed="--alone-delay=[seconds]" />
		<content type="second" default="5" />
		<shortdesc lang="en">Additional delay before a node is powered off without a keepone leader</shortdesc>
	</parameter>
	<parameter name="spare_vms" unique="0" required="0">
		<getopt mixed="--spare-vms" />
		<content type="boolean" />
		<shortdesc lang="en">Give a node that corosync has lost time to return, and leave it on while its VMs work</shortdesc>
	</parameter>
	<parameter name="power_timeout" unique="0" required="0">
		<getopt mixed="--power-timeout=[seconds]" />
		<content type="second" default="45" />
		<shortdesc lang="en">Timeout of on, off and reboot, excluding delay; keep it below Pacemaker&#39;s stonith-timeout</shortdesc>
	</parameter>
	<parameter name="shell_timeout" unique="0" required="0">
		<getopt mixed="--shell-timeout=[seconds]" />
		<content type="second" default="5" />
		<shortdesc lang="en">Timeout for a response from the daemon or a BMC</shortdesc>
	</parameter>
	<parameter name="login_timeout" unique="0" required="0">
		<getopt mixed="--login-timeout=[seconds]" />
		<content type="second" default="5" />
		<shortdesc lang="en">Timeout for connecting to another node&#39;s daemon</shortdesc>
	</parameter>
	<parameter name="node_file" unique="0" required="0">
		<getopt mixed="--node-file=[file]" />
		<content type="string" default="/etc/keepone/node.toml" />
		<shortdesc lang="en">Path of the node file</shortdesc>
	</parameter>
	<parameter name="verbose" unique="0" required="0">
		<getopt mixed="-v, --verbose" />
		<content type="boolean" />
		<shortdesc lang="en">Show each step</shortdesc>
	</parameter>
	<parameter name="quiet" unique="0" required="0">
		<getopt mixed="-q, --quiet" />
		<content type="boolean" />
		<shortdesc lang="en">Print no errors</shortdesc>
	</parameter>
	<parameter name="version" unique="0" required="0">
		<getopt mixed="-V, --version" />
		<content type="boolean" />
		<shortdesc lang="en">Print the version and exit</shortdesc>
	</parameter>
	<parameter name="help" unique="0" required="0">
		<getopt mixed="-h, --help" />
		<content type="boolean" />
		<shortdesc lang="en">Print the options and exit</shortdesc>
	</parameter>
</parameters>
<actions>
	<action name="on" automatic="0" />
	<action name="off" />
	<action name="reboot" />
	<action name="status" />
	<action name="monitor" />
	<action name="list" />
	<action name="list-status" />
	<action name="metadata" />
	<action name="validate-all" />
	<action name="start" />
	<action name="stop" />
</actions>
</resource-agent>
