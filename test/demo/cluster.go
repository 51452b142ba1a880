package demo

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	lab.Handle(lab.Command{Name: "cluster", Help: "cluster [-n 3] [-spread] [-manager keepone|pacemaker]: form a cluster and keep it up until ctrl-C", OnHost: prepareCluster})
	lab.Handle(lab.Command{Name: "cluster-inside", Help: "cluster-inside FLAGS: the cluster in its own lab (used by cluster)", InLab: keepCluster})
}

// formUnder forms the cluster with the given manager.
func formUnder(ctx context.Context, l *lab.Lab, manager string) (*harness.Cluster, error) {
	switch manager {
	case "keepone":
		return harness.Form(ctx, l)
	case "pacemaker":
		m, err := pcmk.Form(ctx, l, pcmk.Setup{Style: pcmk.StyleOne})
		if err != nil {
			return nil, err
		}
		return m.Cluster, nil
	}
	return nil, fmt.Errorf("%w: no manager %q: keepone or pacemaker", lab.ErrUsage, manager)
}

// prepareCluster does what needs the machine's network, and then starts the lab.
func prepareCluster(ctx context.Context, host *lab.Host, args []string) (err error) {
	work := host.Work
	if work == "" {
		if work, err = os.MkdirTemp("", "keepone-lab-"); err != nil {
			return fmt.Errorf("make work folder: %w", err)
		}
	}
	if err := lab.PrepareRealFrontend(ctx, work); err != nil {
		return errors.Join(err, os.Remove(work))
	}
	return host.RunInNamespaces(ctx, lab.Invocation{Command: "cluster-inside", Args: args, Work: work, Keep: host.Keep})
}

func addRealCloud(ctx context.Context, c *harness.Cluster) error {
	s, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return err
	}
	_, err = s.Create(ctx, c.Node(1), "")
	return err
}

// keepCluster is `make lab`: it forms a cluster and keeps it running.
func keepCluster(ctx context.Context, ns *lab.Namespaces, args []string) error {
	flags := flag.NewFlagSet("cluster", flag.ContinueOnError)
	flags.SetOutput(ns.Stdio.Err)
	nodes := flags.Int("n", 3, "number of nodes")
	spread := flags.Bool("spread", false, "a mon and an OSD in each of the first three nodes")
	timing := flags.String("ceph-timing", "", "with -spread: defaults or recommended; else far below Ceph's defaults")
	manager := flags.String("manager", "keepone", "keepone or pacemaker")
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("%w: %w", lab.ErrUsage, err)
	}
	l, err := lab.New(ctx, ns, lab.Options{Nodes: *nodes, CephSpread: *spread, CephTiming: lab.CephTiming(*timing), Frontend: lab.FrontendFile()})
	if err != nil {
		return err
	}
	defer func() { _ = l.Down(context.WithoutCancel(ctx)) }()
	c, err := formUnder(ctx, l, *manager)
	if err != nil {
		return err
	}
	if l.HasRealFrontend() {
		fmt.Fprintln(ns.Stdio.Out, "making every node a KVM host, with datastores on Ceph and a virtual machine")
		if err := addRealCloud(ctx, c); err != nil {
			fmt.Fprintf(ns.Stdio.Out, "that has failed: %v\nThe logs are in /var/log/one in the front-end: keepone service shell %s\n", err, harness.Service)
		}
	}
	out, _ := c.Keepone(ctx, c.Node(1), "status") // with a problem the exit code is 1
	fmt.Fprintln(ns.Stdio.Out, out)
	fmt.Fprintf(ns.Stdio.Out, "On a node: PATH=%s:$PATH keepone status, keepone switchover %s, …\n", c.BinDir, harness.Service)
	if err := l.AcceptCommands(); err != nil {
		return err
	}
	<-ctx.Done()
	fmt.Fprintln(ns.Stdio.Out, "taking the cluster down")
	return nil
}
