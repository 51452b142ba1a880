package cloud

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	// VMsPerHost is how many virtual machines each KVM host runs at first.
	VMsPerHost = 2
	// KvmHost is the KVM host without keepone in the cluster document.
	KvmHost = "kvm"
	// RestartLimit bounds the time until the virtual machines of a lost host run elsewhere.
	RestartLimit = 40 * time.Second
	// NoBMCLimit bounds the attempts to reach a BMC that does not answer.
	NoBMCLimit = 100 * time.Second
)

// WithKVMHost makes the lab's last node a KVM host that does not run keepone.
func WithKVMHost(c *harness.Cluster) {
	c.Hosts = 1
	last := c.Lab.Nodes()[len(c.Nodes())]
	c.Document = c.Text() + fmt.Sprintf("\n[[host]]\nname = %q\nhost_name = %q\n[host.bmc]\naddress = %q\nuser = %q\npassword = %q\n",
		KvmHost, last.Name, last.BMC().Address, last.BMC().User, last.BMC().Password)
}

// Cloud is a cluster whose front-end manages virtual machines on all nodes of the lab.
type Cloud struct {
	*harness.Cluster
	// KeepsOldCopies means that a host is cut off from Ceph and stays on. The OSD's log then shows that only one copy writes.
	KeepsOldCopies bool
	Outside        *lab.Node // the KVM host without keepone

	site realSite // empty with the stand-in
}

// Guest is a virtual machine as OpenNebula reports it.
type VM struct {
	ID    int    `xml:"ID"`
	Name  string `xml:"NAME"`
	State int    `xml:"STATE"`
	LCM   int    `xml:"LCM_STATE"`
	Lock  int    `xml:"LOCK>LOCKED"`
	Host  string `xml:"HISTORY_RECORDS>HISTORY>HOSTNAME"`
}

// States of OpenNebula's virtual machines.
const (
	VMActive  = 3
	VMProlog  = 1
	VMRunning = 3
)

// AddCloud adds all nodes as KVM hosts, each with some virtual machines.
func AddCloud(ctx context.Context, c *harness.Cluster) (*Cloud, error) {
	o := &Cloud{Cluster: c, Outside: c.Lab.Nodes()[len(c.Nodes())]}
	if err := c.AddHypervisors(ctx); err != nil {
		return nil, err
	}
	var ids []int
	for _, n := range c.Lab.Nodes() {
		host, err := o.Oned(ctx, "one.host.allocate", n.Name, "kvm", "kvm", 0)
		if err != nil {
			return nil, err
		}
		for range VMsPerHost {
			id, err := o.Deploy(ctx, host, "")
			if err != nil {
				return nil, err
			}
			ids = append(ids, id)
		}
	}
	return o, o.AwaitVMs(ctx, ids, nil)
}

// Oned calls OpenNebula as its own tools do.
func (o *Cloud) Oned(ctx context.Context, method string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return lab.CallOned(ctx, o.Address, harness.Session, method, args...)
}

// Read calls OpenNebula, and decodes the XML of its response.
func (o *Cloud) Read(ctx context.Context, into any, method string, args ...any) error {
	text, err := o.Oned(ctx, method, args...)
	if err != nil {
		return err
	}
	if err := xml.Unmarshal([]byte(text), into); err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	return nil
}

// Allocate creates an object, and returns its ID.
func (o *Cloud) Allocate(ctx context.Context, kind string, args ...any) (int, error) {
	text, err := o.Oned(ctx, "one."+kind+".allocate", args...)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(text)
}

// HostID returns the ID that a node has in OpenNebula.
func (o *Cloud) HostID(n *lab.Node) int { return o.site.firstHost + n.Index - 1 }

// VMTemplate returns the template of a guest with some more lines.
func (o *Cloud) VMTemplate(lines string) string {
	if !strings.Contains(lines, "NAME = ") {
		lines += "\nNAME = guest"
	}
	if o.HasRealFrontend() && !strings.Contains(lines, "CPU = ") {
		lines += "\nCPU = 0.1"
	}
	return lines + "\n" + o.site.guest
}

// standInDatastore is the stand-in's system datastore on Ceph.
const standInDatastore = 100

// OnLocalDatastore is a line of a template for deploy. With it the deployment names no datastore, and OpenNebula takes
// its local one.
const OnLocalDatastore = "LOCAL = yes"

// Deploy creates a virtual machine on a host, and returns its ID.
func (o *Cloud) Deploy(ctx context.Context, host, template string) (int, error) {
	id, err := o.Allocate(ctx, "vm", o.VMTemplate(template), true)
	if err != nil {
		return 0, err
	}
	on, err := strconv.Atoi(host)
	if err != nil {
		return 0, fmt.Errorf("read ID: %w", err)
	}
	datastore := o.SystemDatastore()
	if strings.Contains(template, OnLocalDatastore) {
		datastore = -1
	}
	_, err = o.Oned(ctx, "one.vm.deploy", id, on, false, datastore, "")
	return id, err
}

// VMs returns the virtual machines that are not done, oldest first.
func (o *Cloud) VMs(ctx context.Context) ([]VM, error) {
	var pool struct {
		VMs []VM `xml:"VM"`
	}
	err := o.Read(ctx, &pool, "one.vmpool.info", -2, -1, -1, -1)
	slices.SortFunc(pool.VMs, func(a, b VM) int { return a.ID - b.ID })
	return pool.VMs, err
}

// VMsOn returns the virtual machines that OpenNebula counts on a node.
func (o *Cloud) VMsOn(ctx context.Context, n *lab.Node) ([]int, error) {
	all, err := o.VMs(ctx)
	var ids []int
	for _, g := range all {
		if g.Host == n.Name && g.State == VMActive {
			ids = append(ids, g.ID)
		}
	}
	return ids, err
}

// AwaitVMs waits until virtual machines run on another node than the lost one, which may be nil.
func (o *Cloud) AwaitVMs(ctx context.Context, ids []int, lost *lab.Node) error {
	return harness.Await(ctx, RestartLimit+time.Duration(len(ids))*time.Second/2, fmt.Sprintf("virtual machines %v running", ids), func() error {
		all, err := o.VMs(ctx)
		if err != nil {
			return err
		}
		for _, g := range all {
			runs := g.State == VMActive && g.LCM == VMRunning && (lost == nil || g.Host != lost.Name)
			if slices.Contains(ids, g.ID) && !runs {
				return fmt.Errorf("virtual machine %d: state %d, LCM state %d on %s", g.ID, g.State, g.LCM, g.Host)
			}
		}
		return nil
	})
}

// RanOnce checks where the virtual machines were started. No copy may have run beside another one, and
// each one must be where OpenNebula counts it.
func (o *Cloud) RanOnce(ctx context.Context) error {
	all, err := o.VMs(ctx)
	if err != nil {
		return err
	}
	for _, g := range all {
		if g.LCM != VMRunning {
			continue
		}
		starts, err := o.VMStarts(g.ID)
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

// StartedOnce checks that virtual machines were started once more since the loss of their node.
func (o *Cloud) StartedOnce(ids []int, lost *lab.Node) error {
	for _, id := range ids {
		starts, err := o.VMStarts(id)
		if err != nil {
			return err
		}
		if at := len(starts) - 2; at < 0 || starts[at] != lost.Name || starts[at+1] == lost.Name {
			return fmt.Errorf("virtual machine %d of %s was started on %v", id, lost.Name, starts)
		}
	}
	return nil
}

// Log returns the log of the front-end.
func (o *Cloud) Log(ctx context.Context) string {
	holder, _, err := o.Holder(ctx, o.AnyUp())
	if err != nil {
		return err.Error()
	}
	script := "cat var/lib/one/oned.log"
	if o.HasRealFrontend() {
		script = "cd var/log/one && grep -v 'Req:\\|\\[D\\]' oned.log; tail -n 60 monitor.log oneflow.log [0-9]*.log; true"
	}
	text, err := harness.Sh(ctx, holder, "cd "+harness.VolumeDir+"/rootfs && "+script)
	if err != nil {
		return err.Error()
	}
	return text
}

func (o *Cloud) AwaitLog(ctx context.Context, text string) error {
	return harness.Await(ctx, RestartLimit, "a hook with "+text, func() error {
		if !strings.Contains(o.Log(ctx), text) {
			return errors.New("the log of the front-end lacks it")
		}
		return nil
	})
}
