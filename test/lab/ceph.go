package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// Pool is the RBD pool that the lab makes.
	Pool = "rbd"
	// CephUser is the client whose keyring all nodes have, with the caps that keepone asks for.
	CephUser = "client.keepone"

	cephFsid = "11111111-2222-3333-4444-555555555555"
	// cephBound limits one call of a Ceph tool while the cluster forms.
	cephBound = 20 * time.Second
)

// ceph is the lab's storage cluster. It has real mons and OSDs, which store data in memory.
type ceph struct {
	lab    *Lab
	dir    string // on the lab's side; nodes have copies of what they need
	spread bool
	keys   map[string]string // by entity

	mu      sync.Mutex
	daemons map[string]*cephDaemon // by entity, mon.a or osd.0
}

// cephDaemon is a running mon or OSD. On a node its pid is that of nsenter, whose child is found by
// the cgroup.
type cephDaemon struct {
	cmd   *exec.Cmd
	ended chan struct{}
	node  *Node // nil: not on a node
}

func newCeph(l *Lab) *ceph {
	c := &ceph{
		lab: l, dir: filepath.Join(l.Work, "ceph"), spread: l.opts.CephSpread,
		keys: map[string]string{}, daemons: map[string]*cephDaemon{},
	}
	return c
}

// generateKeys has Ceph generate the keys, because the type that it accepts depends on its release.
func (c *ceph) generateKeys(ctx context.Context) error {
	for _, entity := range append([]string{"mon.", "client.admin", CephUser}, c.osds()...) {
		key, err := RunTool(ctx, "ceph-authtool", "--gen-print-key")
		if err != nil {
			return fmt.Errorf("generate the key of %s: %w", entity, err)
		}
		c.keys[entity] = strings.TrimSpace(key)
	}
	return nil
}

func (c *ceph) count() int {
	if c.spread {
		return max(3, c.lab.opts.CephNodes)
	}
	return 1
}

func (c *ceph) osds() []string {
	names := make([]string, 0, 3)
	for i := range c.count() {
		names = append(names, fmt.Sprintf("osd.%d", i))
	}
	return names
}

// monAddress returns the address of mon i, which uses ports 3300 and 6789.
func (c *ceph) monAddress(i int) string {
	if c.spread {
		return LinkAddress(i+1, 0)
	}
	return LabAddress
}

func monName(i int) string { return string(rune('a' + i)) }

// conf returns the cluster's configuration. dir has the daemons' data; it is "" for a client.
func (c *ceph) conf(dir, keyring string) string {
	hosts := make([]string, 0, 3)
	for i := range c.count() {
		hosts = append(hosts, c.monAddress(i))
	}
	var text strings.Builder
	fmt.Fprintf(&text, `[global]
fsid = %s
mon_host = %s
public_network = 10.77.0.0/24
auth_cluster_required = cephx
auth_service_required = cephx
auth_client_required = cephx
admin_socket =
keyring = %s
%s`, cephFsid, strings.Join(hosts, ","), keyring, c.clientTiming())
	if dir == "" {
		return text.String()
	}
	size, minSize := 1, 1
	if c.spread {
		size, minSize = 3, 2
	}
	socket := dir + "/$name.asok" // `ceph tell` needs one. Beside the nodes, /run/ceph is the machine's own folder
	if c.spread {
		socket = "/run/ceph/$cluster-$name.asok"
	}
	fmt.Fprintf(&text, `run_dir = %[1]s
log_file = %[1]s/$name.log
crash_dir = %[1]s
osd_pool_default_size = %[2]d
osd_pool_default_min_size = %[3]d
osd_pool_default_pg_num = 8
osd_pool_default_pg_autoscale_mode = off
osd_crush_chooseleaf_type = 0
mon_allow_pool_size_one = true
mon_warn_on_pool_no_redundancy = false
mon_mgr_mkfs_grace = 86400
mon_allow_pool_delete = true
[mon]
admin_socket = %[5]s
mon_data = %[1]s/mon-$id
mon_cluster_log_file = %[1]s/cluster.log
auth_allow_insecure_global_id_reclaim = false
mon_data_avail_warn = 1
mon_data_avail_crit = 1
%[4]s[osd]
admin_socket = %[5]s
osd_data = %[1]s/osd-$id
osd_objectstore = memstore
# Without it an OSD that is ended does not write its memory to the disk.
osd_fast_shutdown = false
memstore_device_bytes = 4294967296
osd_memory_target = 1073741824
osd_class_update_on_start = true
`, dir, size, minSize, c.monTiming(), socket)
	if c.lab.opts.CephOnDisk {
		text.WriteString("osd_objectstore = bluestore\nbluestore_block_create = true\nbluestore_block_size = 4294967296\n")
	}
	if c.lab.writers != nil {
		text.WriteString(writersConf)
	}
	text.WriteString(c.osdTiming())
	return text.String()
}

func (c *ceph) keyring(entities ...string) string {
	caps := map[string]string{
		"mon.":         "\tcaps mon = \"allow *\"\n",
		"client.admin": "\tcaps mon = \"allow *\"\n\tcaps osd = \"allow *\"\n\tcaps mgr = \"allow *\"\n",
		CephUser:       "\tcaps mon = \"profile rbd, allow command \\\"osd down\\\"\"\n\tcaps osd = \"profile rbd\"\n",
	}
	var text strings.Builder
	for _, e := range entities {
		cap, known := caps[e]
		if !known {
			cap = "\tcaps mon = \"allow profile osd\"\n\tcaps osd = \"allow *\"\n\tcaps mgr = \"allow profile osd\"\n"
		}
		fmt.Fprintf(&text, "[%s]\n\tkey = %s\n%s", e, c.keys[e], cap)
	}
	return text.String()
}

// ClientConf and ClientKeyring are the paths of Ceph's client files on each node.
const (
	ClientConf    = "/etc/ceph/ceph.conf"
	ClientKeyring = "/etc/ceph/ceph." + CephUser + ".keyring"
)

func (c *ceph) writeClientFiles() error {
	for _, n := range c.lab.nodes {
		err := errors.Join(
			writeFile(n.Path(ClientConf), c.conf("", "/etc/ceph/ceph.$name.keyring"), 0o644),
			writeFile(n.Path(ClientKeyring), c.keyring(CephUser), 0o600),
		)
		if err != nil {
			return fmt.Errorf("write Ceph client files: %w", err)
		}
	}
	keyring := filepath.Join(c.dir, "keyring")
	all := append([]string{"mon.", "client.admin", CephUser}, c.osds()...)
	err := errors.Join(
		writeFile(keyring, c.keyring(all...), 0o600),
		writeFile(filepath.Join(c.dir, "ceph.conf"), c.conf(c.dir, keyring), 0o600),
	)
	if err != nil {
		return fmt.Errorf("write Ceph files: %w", err)
	}
	return nil
}

// SetCaps changes the caps of a Ceph user, for example to those of an older setup.
func (l *Lab) SetCaps(ctx context.Context, user string, caps ...string) error {
	_, err := l.Ceph(ctx, append([]string{"auth", "caps", user}, caps...)...)
	return err
}

// admin runs a tool as client.admin.
func (c *ceph) admin(ctx context.Context, stdin string, argv ...string) (string, error) {
	argv = append([]string{argv[0], "-c", filepath.Join(c.dir, "ceph.conf")}, argv[1:]...)
	return runWith(ctx, cephBound, strings.NewReader(stdin), argv...)
}

// Ceph runs `ceph ARGS` as administrator. It takes almost a second.
func (l *Lab) Ceph(ctx context.Context, args ...string) (string, error) {
	return l.ceph.admin(ctx, "", append([]string{"ceph", "--connect-timeout", "10"}, args...)...)
}

// RBD runs `rbd ARGS` as administrator.
func (l *Lab) RBD(ctx context.Context, args ...string) (string, error) {
	return l.ceph.admin(ctx, "", append([]string{"rbd"}, args...)...)
}

// CreateImage makes an image in Pool with the features that keepone needs (layering,
// exclusive-lock).
func (l *Lab) CreateImage(ctx context.Context, name string, megabytes int) error {
	_, err := l.RBD(ctx, "create", Pool+"/"+name, "--size", fmt.Sprintf("%dM", megabytes),
		"--image-feature", "layering,exclusive-lock")
	if err != nil {
		return fmt.Errorf("create image %s: %w", name, err)
	}
	return nil
}

// close ends the daemons that are not on nodes.
func (c *ceph) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for name, d := range c.daemons {
		_ = d.cmd.Process.Signal(syscall.SIGKILL)
		select {
		case <-d.ended:
		case <-time.After(killGrace):
			errs = append(errs, fmt.Errorf("end %s: it is not gone", name))
		}
	}
	return errors.Join(errs...)
}

// logOf opens a file for a daemon's output before the daemon has opened its log. If the lab reads
// the log too, it is the log itself.
func (c *ceph) logOf(name string, watched bool) (*os.File, error) {
	end := ".out"
	if watched {
		end = ".log"
	}
	return os.OpenFile(filepath.Join(c.dir, name+end), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// CephMonitors returns the addresses of the monitors.
func (l *Lab) CephMonitors() []string {
	var all []string
	for i := range l.ceph.count() {
		all = append(all, l.ceph.monAddress(i))
	}
	return all
}
