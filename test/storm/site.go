package storm

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// site is the kind of lab for a storm, with the times that things take there.
type site struct {
	says     string
	machines bool // nodes are virtual machines
	cloud    bool // the nodes also run Ceph with its default timing, and virtual machines
	kinds    []*faultKind
	stretch  int           // factor for the duration of faults that both sites have
	users    int           // clients outside the cluster
	perFault time.Duration // longest average time for a fault; slower storms prove nothing
	grace    time.Duration // for forming, the last repair and the verdict, beyond the storm's duration

	ask    time.Duration // timeout of one query to the cluster
	order  time.Duration // timeout of an operator's command
	strike time.Duration // for one fault or one round of repairs: reboots of all nodes on a busy machine
	help   time.Duration // after this time an operator clears the failures in keepone and Pacemaker
	well   time.Duration // for the cluster to recover after a repair
	rest   time.Duration // for a healthy cluster to clean up: the next stop of a contained holder may come after a minute

	phasesSlack time.Duration // a failover may have taken longer than its users noticed: the holder may have served on after its last heartbeat
	accuracy    time.Duration // of the recorded downtime after the loss of one node
	arrived     time.Duration // from the first answer of a front-end to the event in the history
	clocks      time.Duration // largest difference between the clocks of two nodes, or of a node and the lab
	down        time.Duration // silence after which a node may be powered off: `down` in the document, less one heartbeat
}

// sites has the values of LAB.
var sites = map[string]*site{
	"namespaces": {
		says: "namespaces", kinds: sharedFaults, stretch: 1, users: 4, perFault: 30 * second, grace: 7 * time.Minute,
		ask: 5 * second, order: 5 * second, strike: 40 * second, help: 40 * second, well: 2 * time.Minute, rest: 90 * second,
		accuracy: 2 * second, phasesSlack: 5 * second, arrived: 3 * second, down: 2800 * time.Millisecond,
	},
	// An OSD needs some seconds to start, and Ceph up to half a minute to notice a daemon that hangs.
	"cloud": {
		says: "namespaces, with Ceph's daemons and virtual machines on them", cloud: true, kinds: sharedFaults, stretch: 1, users: 2,
		perFault: time.Minute, grace: 10 * time.Minute,
		ask: 10 * second, order: 5 * second, strike: 40 * second, help: 80 * second, well: 3 * time.Minute, rest: 90 * second,
		accuracy: 2 * second, phasesSlack: 5 * second, arrived: 3 * second, down: 2800 * time.Millisecond,
	},
	// Virtual machines without KVM boot in half a minute. machines.SlowTiming has the cluster's timing
	// there.
	"vm": {
		says: "virtual machines", machines: true, kinds: append(machineFaults, sharedFaults...), stretch: 3, users: 2, perFault: 4 * time.Minute, grace: 25 * time.Minute,
		ask: 20 * second, order: 30 * second, strike: 3 * time.Minute, help: 3 * time.Minute, well: 6 * time.Minute, rest: 3 * time.Minute,
		accuracy: 15 * second, phasesSlack: 20 * second, arrived: 15 * second, clocks: 2 * second, down: 12500 * time.Millisecond,
	},
}

// subject is the cluster that a storm strikes.
type subject struct {
	*harness.Cluster
	managed *pcmk.Managed // nil without Pacemaker
	estate  *cloud.Estate // nil without virtual machines on the nodes
}

func (o chaosOrders) formSubject(ctx context.Context, l *lab.Lab) (subject, error) {
	switch {
	case o.site().machines:
		c, err := machines.Form(ctx, l)
		return subject{Cluster: c}, err
	case o.site().cloud:
		return formCloud(ctx, l)
	case o.Manager == "pacemaker":
		m, err := pcmk.Form(ctx, l, pcmk.Setup{Style: pcmk.StylePromotable})
		if err != nil {
			return subject{}, err
		}
		return subject{Cluster: m.Cluster, managed: m}, m.AwaitReady(ctx)
	}
	c, err := harness.Form(ctx, l)
	return subject{Cluster: c}, err
}

func (o chaosOrders) site() *site { return sites[o.Lab] }

// corosyncLost is token plus consensus of the proposed corosync.conf: after that silence Pacemaker
// fences a node.
const corosyncLost = 2200 * time.Millisecond

// silence returns how long a node must be silent before it may be powered off.
func (o chaosOrders) silence() time.Duration {
	if o.Manager == "pacemaker" {
		return min(corosyncLost, o.site().down)
	}
	return o.site().down
}

// valid returns an error if the options are wrong.
func (o chaosOrders) valid() error {
	manager := o.Manager == "keepone" || o.Manager == "pacemaker"
	_, site := sites[o.Lab]
	switch {
	case !manager || !site || o.Duration <= 0:
		return fmt.Errorf("%w: -lab is namespaces, cloud or vm, -manager is keepone or pacemaker, -duration above 0", lab.ErrUsage)
	case o.Frontend != "" && o.Lab != "cloud":
		return fmt.Errorf("%w: FRONTEND needs LAB=cloud, whose timeouts allow for a real OpenNebula", lab.ErrUsage)
	case o.Lab != "namespaces" && o.Manager != "keepone":
		return fmt.Errorf("%w: with -lab %s the manager is keepone", lab.ErrUsage, o.Lab)
	}
	return nil
}

// options returns the lab of the site.
func (s *site) options(log io.Writer) lab.Options {
	options := lab.Options{Nodes: 3, LogWriters: true, Machines: s.machines, Log: log}
	if s.cloud {
		options.CephSpread = true
		options.CephOnDisk = true
		options.CephTiming = lab.CephDefaults
	}
	return options
}
