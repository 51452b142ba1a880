package kernel

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// nas is a cluster whose datastores are on the kernel's NFS server, on a fourth machine.
type nas struct {
	harness.Plant
	server *lab.Node
}

const (
	nfsExport = "/srv/one"
	nfsMount  = "/mnt/one"
	nfsPath   = "/var/lib/one/datastores"
)

func (n *nas) source() string { return n.server.Address(0) + ":" + nfsExport }

func (n *nas) on(node *lab.Node, script string) func() error {
	return func() error {
		out, err := harness.Sh(n.Ctx, node, script)
		n.Logf("%s: %s\n%s", node.Name, script, out)
		return err
	}
}

func (n *nas) inContainer(node *lab.Node, script string) func() error {
	return n.on(node, inside+"/bin/sh -c '"+script+"'")
}

// form starts the service without the share, and exports it with root_squash, which is the default.
func (n *nas) form() error {
	return harness.InTurn(
		func() error { return machines.FormWith(n.Ctx, n.Plant.Cluster) },
		n.on(n.server, fmt.Sprintf(`set -e; mkdir -p -m 777 %[1]s; echo '%[1]s *(rw,sync,no_subtree_check)' >/etc/exports
			printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >>/etc/nfs.conf
			SYSTEMCTL_SKIP_SYSV=1 systemctl unmask rpcbind.socket rpcbind.service nfs-server.service; systemctl start nfs-server.service`, nfsExport)),
	)
}

// mounts returns the step that mounts the share with these options of fstab.
func (n *nas) mounts(node *lab.Node, options, unit string) func() error {
	return n.on(node, fmt.Sprintf(`set -e; mkdir -p %[2]s; echo '%[1]s %[2]s nfs4 %[3]s 0 0' >>/etc/fstab; systemctl daemon-reload; systemctl start %[4]s`,
		n.source(), nfsMount, options, unit))
}

// nodeWithoutMount adds the share while one node lacks it. That node then gets it through an automounter.
func (n *nas) nodeWithoutMount() error {
	holder, _, err := n.Holder(n.Ctx, n.Node(1))
	if err != nil {
		return err
	}
	other, lacking := n.Others(holder)[0], n.Others(holder)[1]
	n.Document += fmt.Sprintf("[[service.share]]\nmount = %q\nsource = %q\npath = %q\n", nfsMount, n.source(), nfsPath)
	return harness.InTurn(
		n.mounts(holder, "hard", "mnt-one.mount"), n.mounts(other, "hard", "mnt-one.mount"),
		func() error { return harness.Put(n.Ctx, holder, harness.ClusterFile, n.Document) },
		n.Prints(holder, "config apply --yes "+harness.ClusterFile, true, "share "+nfsPath+" is new"),
		n.Shows(machines.StepLimit, "status --all", "runs without the share at "+nfsPath, lacking.Name, "is not mounted at "+nfsMount),
		n.Prints(holder, "service restart one --yes", true),
		n.inContainer(holder, "echo image >"+nfsPath+"/disk"), n.on(n.server, "grep image "+nfsExport+"/disk"),
		n.Prints(holder, "switchover one --yes --to "+lacking.Name, false, "is not mounted at "+nfsMount),
		n.mounts(lacking, "hard,x-systemd.automount", "mnt-one.automount"), n.allCandidates,
		n.Prints(holder, "switchover one --yes --to "+lacking.Name, true), n.inContainer(lacking, "cat "+nfsPath+"/disk"), n.allCandidates,
	)
}

func (n *nas) allCandidates() error { return n.AwaitCandidates(n.Ctx, machines.FormLimit) }

// drops returns the step that makes the server drop the requests of these nodes, and no others.
func (n *nas) drops(nodes ...*lab.Node) func() error {
	script := "nft flush ruleset"
	var addresses []string
	for _, node := range nodes {
		addresses = append(addresses, node.Address(0))
	}
	if len(addresses) > 0 {
		script += "; nft 'add table ip nas; add chain ip nas in { type filter hook input priority 0; }; add rule ip nas in ip saddr { " +
			strings.Join(addresses, ", ") + " } tcp dport 2049 drop'"
	}
	return n.on(n.server, script)
}

// writesForever returns the step that leaves a process in the container with an open file and unwritten data on the share.
func (n *nas) writesForever(holder *lab.Node) func() error {
	return n.inContainer(holder, "(while :; do echo data; sleep 1; done) >"+nfsPath+"/upload 2>&1 </dev/null & sleep 3")
}

// hangsOnHolder moves the service away from a node that has lost the server. It leaves when that node has written its data.
func (n *nas) hangsOnHolder() error {
	holder, _, err := n.Holder(n.Ctx, n.Node(1))
	if err != nil {
		return err
	}
	_, written, err := n.Writing(n.Ctx)
	if err != nil {
		return err
	}
	err = harness.InTurn(
		n.writesForever(holder), n.drops(holder),
		n.Shows(machines.StepLimit, "status --all", "runs one, but could not start it again", "does not respond"),
		n.Prints(n.Others(holder)[0], "switchover one --yes --no-wait", true),
		n.Shows(machines.TakeoverLimit, "status --all", "may still write to the share at "+nfsPath),
		n.on(holder, "journalctl --unit keeponed | grep 'such as a share that does not respond'"),
		n.drops(),
		func() error { _, err := n.AwaitHolder(n.Ctx, machines.FormLimit, holder); return err },
		n.allCandidates, n.Boots(0, 0, 0),
	)
	return errors.Join(err, written())
}

// hangsEverywhere stops the service while the server is gone. Until then the service stays where it is.
func (n *nas) hangsEverywhere() error {
	holder, epoch, err := n.Holder(n.Ctx, n.Node(1))
	if err != nil {
		return err
	}
	return harness.InTurn(
		n.writesForever(holder), n.drops(n.Nodes()...),
		n.Shows(machines.StepLimit, "status --all", "node can use its storage", "set optional = true"),
		func() error { return n.PassOnNodes(n.Ctx, time.Minute) },
		func() error { return n.StaysAt(n.Ctx, holder, epoch) },
		n.on(holder, `[ "$(pgrep --count --exact stat)" -le 2 ]`),
		n.Prints(holder, "service stop one --yes --no-wait", true),
		n.Shows(machines.TakeoverLimit, "status --all", "may still write to the share at "+nfsPath),
		n.drops(), n.Prints(holder, "service start one --no-wait", true),
		func() error { return n.AwaitRunning(n.Ctx, machines.FormLimit) }, n.allCandidates, n.Boots(0, 0, 0),
	)
}
