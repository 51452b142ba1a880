package cases

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// guestsPerHost is how many virtual machines each KVM host runs at first.
	guestsPerHost = 2
	// kvmHost is the KVM host without keepone in the cluster document.
	kvmHost = "kvm"
	// restartLimit bounds the time until the virtual machines of a lost host run elsewhere.
	restartLimit = 40 * time.Second
	// noBMCLimit bounds the attempts to reach a BMC that does not answer.
	noBMCLimit = 100 * time.Second
)

// withKVMHost makes the lab's last node a KVM host that does not run keepone.
func withKVMHost(c *cluster) {
	c.hosts = 1
	last := c.Lab.Nodes()[len(c.Nodes())]
	c.document = c.text() + fmt.Sprintf("\n[[host]]\nname = %q\nhost_name = %q\n[host.bmc]\naddress = %q\nuser = %q\npassword = %q\n",
		kvmHost, last.Name, last.BMC().Address, last.BMC().User, last.BMC().Password)
}

// cloud is a cluster whose front-end manages virtual machines on all nodes of the lab.
type cloud struct {
	*cluster
	// keepsOldCopies means that a host is cut off from Ceph and stays on. The OSD's log then shows that only one copy writes.
	keepsOldCopies bool
	outside        *lab.Node // the KVM host without keepone
}

// guest is a virtual machine as OpenNebula reports it.
type guest struct {
	ID    int    `xml:"ID"`
	State int    `xml:"STATE"`
	LCM   int    `xml:"LCM_STATE"`
	Lock  int    `xml:"LOCK>LOCKED"`
	Host  string `xml:"HISTORY_RECORDS>HISTORY>HOSTNAME"`
}

// States of OpenNebula's virtual machines.
const (
	guestActive  = 3
	guestProlog  = 1
	guestRunning = 3
)

// addCloud adds all nodes as KVM hosts, each with some virtual machines.
func addCloud(ctx context.Context, c *cluster) (*cloud, error) {
	o := &cloud{cluster: c, outside: c.Lab.Nodes()[len(c.Nodes())]}
	if err := c.AddHypervisors(ctx); err != nil {
		return nil, err
	}
	var ids []int
	for _, n := range c.Lab.Nodes() {
		host, err := o.oned(ctx, "one.host.allocate", n.Name, "kvm", "kvm", 0)
		if err != nil {
			return nil, err
		}
		for range guestsPerHost {
			id, err := o.deploy(ctx, host, "")
			if err != nil {
				return nil, err
			}
			ids = append(ids, id)
		}
	}
	return o, o.awaitGuests(ctx, ids, nil)
}

// oned calls OpenNebula as its own tools do.
func (o *cloud) oned(ctx context.Context, method string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return lab.CallOned(ctx, o.address, session, method, args...)
}

// onLocalDatastore is a line of a template for deploy. With it the deployment names no datastore, and OpenNebula takes
// its local one.
const onLocalDatastore = "LOCAL = yes"

// deploy creates a virtual machine on a host, and returns its ID.
func (o *cloud) deploy(ctx context.Context, host, template string) (int, error) {
	text, err := o.oned(ctx, "one.vm.allocate", template+"\nNAME = guest", true)
	if err != nil {
		return 0, err
	}
	id, err := strconv.Atoi(text)
	if err != nil {
		return 0, fmt.Errorf("read ID: %w", err)
	}
	on, err := strconv.Atoi(host)
	if err != nil {
		return 0, fmt.Errorf("read ID: %w", err)
	}
	datastore := 100 // on Ceph
	if strings.Contains(template, onLocalDatastore) {
		datastore = -1
	}
	_, err = o.oned(ctx, "one.vm.deploy", id, on, false, datastore, "")
	return id, err
}

func (o *cloud) guests(ctx context.Context) ([]guest, error) {
	text, err := o.oned(ctx, "one.vmpool.info", -2, -1, -1, -1)
	if err != nil {
		return nil, err
	}
	var pool struct {
		VMs []guest `xml:"VM"`
	}
	if err := xml.Unmarshal([]byte(text), &pool); err != nil {
		return nil, fmt.Errorf("read virtual machines: %w", err)
	}
	return pool.VMs, nil
}

// guestsOn returns the virtual machines that OpenNebula counts on a node.
func (o *cloud) guestsOn(ctx context.Context, n *lab.Node) ([]int, error) {
	all, err := o.guests(ctx)
	var ids []int
	for _, g := range all {
		if g.Host == n.Name && g.State == guestActive {
			ids = append(ids, g.ID)
		}
	}
	return ids, err
}

// awaitGuests waits until virtual machines run on another node than the lost one, which may be nil.
func (o *cloud) awaitGuests(ctx context.Context, ids []int, lost *lab.Node) error {
	return await(ctx, restartLimit+time.Duration(len(ids))*time.Second/2, fmt.Sprintf("virtual machines %v running", ids), func() error {
		all, err := o.guests(ctx)
		if err != nil {
			return err
		}
		for _, g := range all {
			runs := g.State == guestActive && g.LCM == guestRunning && (lost == nil || g.Host != lost.Name)
			if slices.Contains(ids, g.ID) && !runs {
				return fmt.Errorf("virtual machine %d: state %d, LCM state %d on %s", g.ID, g.State, g.LCM, g.Host)
			}
		}
		return nil
	})
}

// ranOnce checks where the virtual machines were started. No copy may have run beside another one, and
// each one must be where OpenNebula counts it.
func (o *cloud) ranOnce(ctx context.Context) error {
	all, err := o.guests(ctx)
	if err != nil {
		return err
	}
	for _, g := range all {
		if g.LCM != guestRunning {
			continue
		}
		starts, err := o.GuestStarts(g.ID)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(starts, func(s string) bool { return strings.Contains(s, "twice") }) {
			return fmt.Errorf("%w: virtual machine %d ran twice at the same time: %v", lab.ErrBroken, g.ID, starts)
		}
		if last := starts[len(starts)-1]; last != g.Host {
			return fmt.Errorf("virtual machine %d was started last on %s, and OpenNebula counts it on %s", g.ID, last, g.Host)
		}
	}
	return nil
}

// startedOnce checks that virtual machines were started once more since the loss of their node.
func (o *cloud) startedOnce(ids []int, lost *lab.Node) error {
	for _, id := range ids {
		starts, err := o.GuestStarts(id)
		if err != nil {
			return err
		}
		if at := len(starts) - 2; at < 0 || starts[at] != lost.Name || starts[at+1] == lost.Name {
			return fmt.Errorf("virtual machine %d of %s was started on %v", id, lost.Name, starts)
		}
	}
	return nil
}
