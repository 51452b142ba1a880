package bench

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// stock is a cluster with corosync, Pacemaker and Debian's agents in the same lab, with the same
// image, container and BMCs as keepone's. It is the baseline for measurements.
type stock struct {
	*lab.Lab
	address string
}

// stockWords describes the stock stack in a report, with lines of corosync's totem section.
func stockWords(totem string) string {
	timing := "Debian's timeouts"
	if totem != "" {
		timing = "totem " + strings.ReplaceAll(totem, "\n", ", ") + ", Debian's timeouts for the rest"
	}
	return "Pacemaker and corosync at " + timing + " (dc-deadtime 2 s), ocf:heartbeat:Filesystem, ocf:heartbeat:lxc, " +
		"fence_ipmilan, the image by rbd-fuse in the place of ocf:ceph:rbd"
}

// formStock forms the cluster with the service running. totem is as in lab.Pacemaker.
func formStock(ctx context.Context, l *lab.Lab, totem string, inside *harness.System) (*stock, error) {
	s := &stock{Lab: l, address: lab.ServiceAddress(1)}
	if err := l.Install(pcmk.StockAgent, lab.RBDAgent); err != nil {
		return nil, err
	}
	if err := s.createVolume(ctx, inside); err != nil {
		return nil, err
	}
	resources, constraints := s.group(), ""
	for _, n := range l.Nodes() {
		resources += n.BMC().FenceDevice()
		constraints += n.BMC().FenceLocation()
	}
	options := map[string]string{"dc-deadtime": "2s", "stonith-enabled": "true"}
	// A node of the lab boots in milliseconds. If it joined during a failover, it would disturb it.
	p := lab.Pacemaker{Totem: totem, CIB: lab.SeedCIB(options, resources, constraints), Manual: true}
	if err := l.StartPacemaker(ctx, p); err != nil {
		return nil, err
	}
	return s, s.awaitReady(ctx)
}

// createVolume fills the image with the same content as keepone's: the container's configuration
// and root file system.
func (s *stock) createVolume(ctx context.Context, inside *harness.System) error {
	n := s.Node(1)
	network := fmt.Sprintf("lxc.net.0.type = veth\nlxc.net.0.link = svc0\nlxc.net.0.flags = up\nlxc.net.0.name = eth0\n"+
		"lxc.net.0.hwaddr = 02:00:00:aa:00:01\nlxc.net.0.ipv4.address = %s/24\n", s.address)
	payload, size, err := inside.Payload(s.Lab)
	if err != nil {
		return err
	}
	payload.Rootfs, payload.ExtraConfig = "dir:"+pcmk.StockDirectory+"/rootfs", network
	if err := s.Tarball(n.Path("/var/lib/lxc/one.tar"), payload); err != nil {
		return err
	}
	if err := s.CreateImage(ctx, harness.Service, size); err != nil {
		return err
	}
	script := fmt.Sprintf(`set -e
export OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=volume OCF_RESKEY_name=%[1]s OCF_RESKEY_pool=%[2]s OCF_RESKEY_user=keepone
%[3]s start
mkfs.ext4 -q /run/rbd/%[2]s/%[1]s
mkdir -p %[4]s
mount /run/rbd/%[2]s/%[1]s %[4]s
tar -xf /var/lib/lxc/one.tar -C %[4]s
umount %[4]s
%[3]s stop`, harness.Service, lab.Pool, pcmk.StockAgent, pcmk.StockDirectory)
	ctx, cancel := context.WithTimeout(ctx, stockBound)
	defer cancel()
	if out, err := n.Exec(ctx, "sh", "-c", script); err != nil {
		return fmt.Errorf("fill the stock stack's volume: %w: %s", err, out)
	}
	return nil
}

// group returns the service as Pacemaker's resources: image, file system and container.
func (s *stock) group() string {
	return pcmk.StockGroupOf(pcmk.Primitive("volume", "lab", "rbd", map[string]string{"name": harness.Service, "pool": lab.Pool, "user": "keepone"}), "/run/rbd/"+lab.Pool+"/"+harness.Service)
}

// awaitReady waits until every running node takes part, every resource and fence device runs, and
// the front-end answers.
func (s *stock) awaitReady(ctx context.Context) error {
	if err := s.AwaitPacemaker(ctx, harness.FormLimit); err != nil {
		return err
	}
	all := func(v lab.CRMView) error {
		for _, r := range v.Resources {
			if v.Holder(r.ID) == "" {
				return fmt.Errorf("%s is %s", r.ID, r.Role)
			}
		}
		return nil
	}
	if err := s.AwaitCRM(ctx, harness.FormLimit, "every resource to run", all); err != nil {
		return err
	}
	_, err := lab.AwaitAnswer(ctx, s.address, harness.Session, harness.FormLimit)
	return err
}

// holder waits until the container runs on one node.
func (s *stock) holder(ctx context.Context) (*lab.Node, error) {
	var found *lab.Node
	err := s.AwaitCRM(ctx, harness.FormLimit, "the container on a node", func(v lab.CRMView) error {
		name := v.Holder(harness.Service)
		for _, n := range s.Nodes() {
			if n.Name == name {
				found = n
				return nil
			}
		}
		return fmt.Errorf("it runs nowhere: %+v", v.Resources)
	})
	return found, err
}

// recover repairs every node and BMC for the next run.
func (s *stock) recover(ctx context.Context) error {
	for _, n := range s.Nodes() {
		if err := errors.Join(n.BMC().Heal(ctx), n.Heal(ctx), n.PowerOn(ctx)); err != nil {
			return err
		}
		if n.PID(ctx, lab.Corosync) != 0 {
			continue
		}
		if err := n.StartPacemaker(ctx); err != nil {
			return err
		}
	}
	return s.awaitReady(ctx)
}

// stockBound is the time limit for the stock stack to restore the front-end. After that it counts
// as never.
const stockBound = 2 * time.Minute

// errNever is returned when the front-end did not come back within stockBound.
var errNever = fmt.Errorf("never within %v", stockBound)

// stockLose measures the stock stack as lose measures keepone. Its volume is mounted without dirsync, so
// that the last record may be lost. That is logged and does not end the measurement.
func stockLose(bad func(context.Context, *lab.Node) error) func(context.Context, *stock) (harness.Sample, error) {
	return func(ctx context.Context, s *stock) (harness.Sample, error) {
		holder, err := s.holder(ctx)
		if err != nil {
			return harness.Sample{}, err
		}
		t, err := harness.Outage(ctx, s.Lab, s.address, stockBound, holder, bad)
		if err != nil && t.Answered.IsZero() && !t.Began.IsZero() && time.Since(t.Began) >= stockBound {
			return harness.Sample{}, errNever
		}
		if err != nil {
			return harness.Sample{}, err
		}
		phases, err := membership(s.Lab, t)
		s.Logf("the stock stack's records: %s", t.Verdict)
		return harness.Sample{Value: t.Took().Seconds(), Phases: phases}, err
	}
}

// stockSwitchover measures the stock stack as measureSwitchover measures keepone, without the
// container's own start.
func stockSwitchover(ctx context.Context, s *stock) (harness.Sample, error) {
	holder, err := s.holder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	to := s.Node(holder.Index%len(s.Nodes()) + 1)
	client := s.Client(ctx, s.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	if _, err := holder.Exec(ctx, "crm_resource", "--move", "--resource", pcmk.StockGroup, "--node", to.Name); err != nil {
		return harness.Sample{}, err
	}
	there := func(v lab.CRMView) error {
		if now := v.Holder(harness.Service); now != to.Name {
			return fmt.Errorf("it is on %q", now)
		}
		return nil
	}
	if err := s.AwaitCRM(ctx, stockBound, "the container on "+to.Name, there); err != nil {
		return harness.Sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), 10*time.Second); err != nil {
		return harness.Sample{}, err
	}
	client.Stop()
	if _, err := to.Exec(ctx, "crm_resource", "--clear", "--resource", pcmk.StockGroup); err != nil {
		return harness.Sample{}, err
	}
	start, err := startTime(ctx, to)
	if err != nil {
		return harness.Sample{}, err
	}
	v, err := client.Verify(ctx)
	return harness.Sample{Value: (client.GapAround(began).Length() - start).Seconds()}, errors.Join(err, harness.NothingLost(v))
}

// startTime returns how long the container's last start took on a node, from Pacemaker's records.
func startTime(ctx context.Context, n *lab.Node) (time.Duration, error) {
	text, err := n.Exec(ctx, "cibadmin", "--query", "--xpath",
		fmt.Sprintf("//node_state[@uname='%s']//lrm_resource[@id='%s']/lrm_rsc_op[@operation='start']", n.Name, harness.Service))
	if err != nil {
		return 0, err
	}
	var op struct {
		Milliseconds int `xml:"exec-time,attr"`
	}
	if err := xml.Unmarshal([]byte(text), &op); err != nil {
		return 0, fmt.Errorf("read the container's start of %s: %w: %s", n.Name, err, text)
	}
	return time.Duration(op.Milliseconds) * time.Millisecond, nil
}
