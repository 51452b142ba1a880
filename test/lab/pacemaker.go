package lab

import (
	"context"
	_ "embed"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/internal/machine"
)

// Pacemaker is the configuration of corosync and Pacemaker in a lab.
type Pacemaker struct {
	Conf   string // corosync.conf; "": the lab's own, with Totem
	Totem  string // lines for corosync's totem section, such as "token: 1000"; "": Debian's defaults
	CIB    string // first CIB of each node, from SeedCIB
	Manual bool   // a node that boots again does not start the cluster until StartPacemaker, as with disabled units
}

const (
	pacemakerHome = "/var/lib/pacemaker"
	pacemakerLog  = "/var/log/pacemaker"
	// pacemakerStop limits the stop of all resources of a node. If one hangs, the node is fenced
	// sooner.
	pacemakerStop = time.Minute
	// crmFatal is the exit code with which pacemakerd asks not to be started again (CRM_EX_FATAL).
	// systemd uses it too.
	crmFatal = 100
)

// RBDAgent is a resource agent that replaces ocf:ceph:rbd. Its header explains the differences.
//
//go:embed stock/rbd
var RBDAgent []byte

// SeedCIB returns the first CIB of a cluster. It has options, and the text inside <resources> and
// <constraints>. The nodes add themselves. All versions of Pacemaker since 2.1.5 accept its feature
// set.
func SeedCIB(options map[string]string, resources, constraints string) string {
	var list strings.Builder
	for name, value := range options {
		list.WriteString(NVPair("option-"+name, name, value))
	}
	return fmt.Sprintf(`<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0">
<configuration>
<crm_config><cluster_property_set id="options">%s</cluster_property_set></crm_config>
<nodes/>
<resources>%s</resources>
<constraints>%s</constraints>
</configuration>
<status/>
</cib>
`, list.String(), resources, constraints)
}

// NVPair returns a name and value as an element of a CIB.
func NVPair(id, name, value string) string {
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(value)) // a strings.Builder returns no error
	return fmt.Sprintf("<nvpair id=%q name=%q value=\"%s\"/>", id, name, escaped.String())
}

// FenceDevice returns the stock fence agent for a node's BMC as a resource for SeedCIB. The resource is sticky, because
// Pacemaker 3 would move it after a loss, and then find no device for the fence. See also FenceLocation.
func (b *BMC) FenceDevice() string {
	id := "fence-" + b.node.Name
	var params strings.Builder
	for _, p := range [][2]string{
		{"pcmk_host_list", b.node.Name},
		{"ip", b.Address},
		{"username", b.User},
		{"password", b.Password},
		{"lanplus", "1"},
		{"cipher", strconv.Itoa(CipherSuite)},
	} {
		params.WriteString(NVPair(id+"-"+p[0], p[0], p[1]))
	}
	return fmt.Sprintf(`<primitive id=%[1]q class="stonith" type="fence_ipmilan">
<instance_attributes id="%[1]s-params">%[2]s</instance_attributes>
<meta_attributes id="%[1]s-meta">%[3]s</meta_attributes>
<operations><op id="%[1]s-monitor" name="monitor" interval="60s" timeout="30s"/></operations>
</primitive>
`, id, params.String(), NVPair(id+"-stickiness", "resource-stickiness", "100"))
}

// FenceLocation returns a constraint for SeedCIB that keeps the resource of FenceDevice off the node that it fences.
func (b *BMC) FenceLocation() string {
	return fmt.Sprintf(`<rsc_location id="fence-%[1]s-elsewhere" rsc="fence-%[1]s" node="%[1]s" score="-INFINITY"/>`+"\n", b.node.Name)
}

// StartPacemaker configures corosync and Pacemaker on all nodes, and starts them on those that are
// on. Call it once in a lab. Use AwaitPacemaker to wait until the cluster has formed.
func (l *Lab) StartPacemaker(ctx context.Context, p Pacemaker) error {
	if err := machine.Unsupported(missingTools(pacemakerTools)); err != nil {
		return err
	}
	if err := l.writeCorosync(p); err != nil {
		return err
	}
	var steps []func(context.Context) error
	for _, n := range l.nodes {
		if err := n.writePacemaker(p); err != nil {
			return fmt.Errorf("write Pacemaker files of %s: %w", n.Name, err)
		}
		if n.IsUp() {
			steps = append(steps, n.StartPacemaker)
		}
	}
	return together(ctx, steps...)
}

// writePacemaker makes the folders that belong to Pacemaker's user, and the first CIB.
func (n *Node) writePacemaker(p Pacemaker) error {
	uid, gid, err := pacemakerUser()
	if err != nil {
		return err
	}
	cib := filepath.Join(pacemakerHome, "cib/cib.xml")
	for _, dir := range []string{pacemakerHome, pacemakerHome + "/cib", pacemakerHome + "/pengine", pacemakerHome + "/cores", pacemakerLog} {
		if err := errors.Join(os.MkdirAll(n.Path(dir), 0o750), os.Chown(n.Path(dir), uid, gid)); err != nil {
			return err
		}
	}
	err = errors.Join(
		os.MkdirAll(n.Path("/var/log/crmsh"), 0o755),
		writeFile(n.Path(cib), p.CIB, 0o600), os.Chown(n.Path(cib), uid, gid),
	)
	if !p.Manual {
		err = errors.Join(err, writeFile(n.Path(stackEnabled), "", 0o644))
	}
	return err
}

func pacemakerUser() (uid, gid int, err error) {
	u, err := user.Lookup("hacluster")
	if err != nil {
		return 0, 0, fmt.Errorf("find Pacemaker's user: %w", err)
	}
	g, err := user.LookupGroup("haclient")
	if err != nil {
		return 0, 0, fmt.Errorf("find Pacemaker's group: %w", err)
	}
	uid, err = strconv.Atoi(u.Uid)
	if err != nil {
		return 0, 0, fmt.Errorf("read Pacemaker's user: %w", err)
	}
	if gid, err = strconv.Atoi(g.Gid); err != nil {
		return 0, 0, fmt.Errorf("read Pacemaker's group: %w", err)
	}
	return uid, gid, nil
}

// runFolders makes the folders that systemd-tmpfiles makes at boot, if Pacemaker is installed.
func runFolders() error {
	uid, gid, err := pacemakerUser()
	if _, isMissing := errors.AsType[user.UnknownUserError](err); isMissing {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(
		os.MkdirAll("/run/resource-agents", 0o755),
		os.MkdirAll("/run/crm", 0o750), os.Chown("/run/crm", uid, gid),
	)
}

// StartPacemaker starts corosync and Pacemaker on a node that is on.
func (n *Node) StartPacemaker(ctx context.Context) error {
	return errors.Join(n.Start(ctx, Corosync), n.Start(ctx, Pacemakerd))
}

// StopPacemaker stops Pacemaker and corosync on a node, if they run there.
func (n *Node) StopPacemaker(ctx context.Context) error {
	if n.PID(ctx, Corosync) == 0 {
		return nil
	}
	return errors.Join(n.Stop(ctx, Pacemakerd), n.Stop(ctx, Corosync))
}

// StopPacemaker stops Pacemaker on all nodes that are on, and then corosync. If a node stopped its
// corosync earlier, the others could lose quorum while they stop their resources.
func (l *Lab) StopPacemaker(ctx context.Context) error {
	if err := l.awaitIdle(ctx); err != nil {
		return err
	}
	for _, p := range []Program{Pacemakerd, Corosync} {
		var steps []func(context.Context) error
		for _, n := range l.nodes {
			if n.IsUp() {
				steps = append(steps, func(ctx context.Context) error { return n.Stop(ctx, p) })
			}
		}
		if err := together(ctx, steps...); err != nil {
			return err
		}
	}
	return nil
}

// awaitIdle waits until Pacemaker has nothing to do. If a node leaves while the DC waits for its
// probes, the DC can't stop until they time out.
func (l *Lab) awaitIdle(ctx context.Context) error {
	for _, n := range l.nodes {
		if n.IsUp() && !n.isPaused() {
			_, err := n.Exec(ctx, "crm_resource", "--wait", "--timeout", "30s")
			return err
		}
	}
	return nil
}

// AwaitPacemaker waits until all nodes that are on are online in a cluster with quorum and a DC.
func (l *Lab) AwaitPacemaker(ctx context.Context, bound time.Duration) error {
	return l.AwaitCRM(ctx, bound, "every node online in Pacemaker", func(v CRMView) error {
		for _, n := range l.nodes {
			if n.IsUp() && !v.IsOnline(n.Name) {
				return fmt.Errorf("%s is not online", n.Name)
			}
		}
		return nil
	})
}

// SignalProgram sends SIGKILL, SIGSTOP or SIGCONT to each process of a program on the node:
// corosync, or a daemon of Pacemaker such as "pacemaker-controld".
func (n *Node) SignalProgram(program string, sig syscall.Signal) error {
	n.lab.Logf("%s: signal %v to %s", n.Name, sig, program)
	comm := program[:min(len(program), 15)] // the kernel truncates the name
	found := 0
	for _, pid := range groupProcesses(n.group()) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err != nil || strings.TrimSpace(string(text)) != comm {
			continue
		}
		if err := syscall.Kill(pid, sig); err != nil {
			return fmt.Errorf("signal %s on %s: %w", program, n.Name, err)
		}
		found++
	}
	if found == 0 {
		return fmt.Errorf("signal %s on %s: it does not run", program, n.Name)
	}
	return nil
}
