package config

// nodeFileSettings describes the node file for the manual. The node file has no `config show` or `config diff`.
var nodeFileSettings = []settingTable[NodeFile]{
	{name: "", settings: []setting[NodeFile]{
		{
			key: "name", kind: kindString, byDefault: isRequired, example: `"n1"`,
			about: "Name of this node, as in the cluster document",
		},
		{
			key: "links", kind: kindAddresses, byDefault: isRequired, example: `["10.0.0.1", "10.1.0.1"]`,
			about: "Addresses of this node, as in the cluster document",
		},
		{
			key: "data_dir", kind: kindPath, byDefault: `"/var/lib/keepone"`, example: `"/srv/keepone"`,
			about: "Raft log, certificates and keys",
		},
		{
			key: "run_dir", kind: kindPath, byDefault: `"/run/keepone"`, example: `"/run/ko"`,
			about: "Records of the running services. Must be empty after a reboot",
		},
		{
			key: "volumes_dir", kind: kindPath, byDefault: "`volumes` in `data_dir`", example: `"/srv/volumes"`,
			about: "Mount points",
		},
		{
			key: "cgroup_root", kind: kindPath, byDefault: `"/sys/fs/cgroup/keepone"`, example: `"/sys/fs/cgroup/ko"`,
			about: "Parent of the services' cgroups",
		},
	}},
	{name: "ports", settings: []setting[NodeFile]{
		{
			key: "api", kind: kindNumber, example: "7580",
			about: "TCP: Raft, requests between nodes, joins",
		},
		{
			key: "heartbeat", kind: kindNumber, example: "7581",
			about: "UDP: heartbeats to keeponed",
		},
		{
			key: "guard", kind: kindNumber, example: "7582",
			about: "UDP: acknowledgements to keepone-guard",
		},
	}},
	{name: "ceph", settings: []setting[NodeFile]{
		{
			key: "conf", kind: kindPath, example: `"/etc/ceph/two.conf"`,
			about: "Ceph configuration file",
		},
		{
			key: "keyring", kind: kindPath, example: `"/etc/ceph/two.keyring"`,
			about: "Keyring of `user`",
		},
		{
			key: "user", kind: kindString, example: `"ko"`,
			about: "Ceph user, without `client.`",
		},
	}},
	{name: "metrics", settings: []setting[NodeFile]{
		{
			key: "listen", kind: kindString, byDefault: "disabled", example: `"10.0.0.1:9480"`,
			about: "IP address and port for Prometheus",
		},
	}},
	{name: "web", settings: []setting[NodeFile]{
		{
			key: "listen", kind: kindString, byDefault: "disabled", example: `"10.0.0.1:7443"`,
			about: "IP address and port of the web page",
		},
		{
			key: "url", kind: kindString, byDefault: "derived from `listen`", example: `"https://n1.example.org:7443"`,
			about: "URL that the other nodes' pages link to",
		},
		{
			key: "opennebula_url", kind: kindString, byDefault: "port 2616 of the front-end", example: `"https://cloud.example.org/"`,
			about: "URL of OpenNebula's own web interface, to which the page links",
		},
		{
			key: "certificate", kind: kindPath, byDefault: "issued by the cluster's CA", example: `"/etc/keepone/web.crt"`,
			about: "Certificate and chain, in PEM",
		},
		{
			key: "key", kind: kindPath, byDefault: isNone, example: `"/etc/keepone/web.key"`,
			about: "Private key, in PEM",
		},
	}},
	{name: "watchdog", settings: []setting[NodeFile]{
		{
			key: "device", kind: kindPath, byDefault: isNone, example: `"/dev/watchdog0"`,
			about: "Watchdog that keepone-guard arms",
		},
		{
			key: "timeout", kind: kindDuration, example: `"1m"`,
			about: "The machine resets if keepone-guard is silent for this long. 10 s to 1 minute. Some drivers [need twice as long](fencing.md#watchdog)",
		},
	}},
	{name: "log", settings: []setting[NodeFile]{
		{
			key: "level", kind: kindString, example: `"debug"`,
			about: "`\"debug\"`, `\"info\"`, `\"warn\"` or `\"error\"`",
		},
	}},
}
