package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

// start forms the cluster: first the mons, then one session of the slow `ceph` tool and at the same
// time the OSDs' stores, then the OSDs.
func (c *ceph) start(ctx context.Context) error {
	if err := c.makeMonmap(ctx); err != nil {
		return err
	}
	var mons, stores, osds []func(context.Context) error
	for i := range c.count() {
		mons = append(mons, func(ctx context.Context) error { return c.startMon(ctx, i) })
		stores = append(stores, func(ctx context.Context) error { return c.makeStore(ctx, i) })
		osds = append(osds, func(ctx context.Context) error { return c.startDaemon("osd", strconv.Itoa(i), c.nodeOf(i)) })
	}
	if err := together(ctx, mons...); err != nil {
		return err
	}
	if err := together(ctx, append(stores, c.register)...); err != nil {
		return err
	}
	if err := together(ctx, osds...); err != nil {
		return err
	}
	return c.makePool(ctx)
}

// makePool waits for the OSDs first. Placement groups that are created earlier need 5 s longer to
// become active.
func (c *ceph) makePool(ctx context.Context) error {
	for i := range c.count() {
		name := fmt.Sprintf("osd.%d.log", i)
		log := c.hostPath(i, name)
		if c.lab.writers != nil { // the lab writes that log
			log = filepath.Join(c.dir, name)
		}
		booted := func() bool {
			text, err := os.ReadFile(log)
			return err == nil && strings.Contains(string(text), "booting -> active")
		}
		if err := poll(ctx, cephBound, fmt.Sprintf("osd.%d", i), booted); err != nil {
			return err
		}
	}
	if _, err := c.admin(ctx, "", "ceph", "--connect-timeout", "20", "osd", "pool", "create", Pool, "8", "8"); err != nil {
		return fmt.Errorf("make pool: %w", err)
	}
	if _, err := c.admin(ctx, "", "rbd", "pool", "init", Pool); err != nil {
		return fmt.Errorf("make pool ready: %w", err)
	}
	if c.spread { // as `keepone init` creates it
		script := cephcli.ShortenLeaseFunction() + `CEPH_CONF="$0" shorten_lease "$1"`
		if out, err := runWith(ctx, cephBound, nil, "sh", "-c", script, filepath.Join(c.dir, "ceph.conf"), Pool); err != nil || out != "" {
			return fmt.Errorf("shorten the pool's read lease: %w", errors.Join(err, errors.New(out)))
		}
	}
	c.lab.Logf("Ceph is ready: %s", c.lab.CephSettings())
	return nil
}

func (c *ceph) nodeOf(i int) *Node {
	if !c.spread {
		return nil
	}
	return c.lab.nodes[i]
}

// dataDir returns the daemons' folder as they see it. On a node it survives a power cut.
func (c *ceph) dataDir() string {
	if c.spread {
		return "/var/lib/ceph"
	}
	return c.dir
}

// hostPath returns the lab's path of a file in the data folder of daemon i.
func (c *ceph) hostPath(i int, name string) string {
	path := filepath.Join(c.dataDir(), name)
	if n := c.nodeOf(i); n != nil {
		return n.Path(path)
	}
	return path
}

// runAt runs a Ceph tool on the node of daemon i, if it has one.
func (c *ceph) runAt(ctx context.Context, i int, argv ...string) error {
	argv = append([]string{argv[0], "-c", filepath.Join(c.dataDir(), "ceph.conf")}, argv[1:]...)
	var err error
	if n := c.nodeOf(i); n != nil {
		ctx, cancel := context.WithTimeout(ctx, cephBound)
		defer cancel()
		_, err = n.Exec(ctx, argv...)
	} else {
		_, err = run(ctx, cephBound, argv...)
	}
	return err
}

func (c *ceph) makeMonmap(ctx context.Context) error {
	path := filepath.Join(c.dir, "monmap")
	argv := []string{"monmaptool", "--create", "--clobber", "--fsid", cephFsid}
	for i := range c.count() {
		addr := c.monAddress(i)
		argv = append(argv, "--addv", monName(i), fmt.Sprintf("[v2:%s:3300,v1:%s:6789]", addr, addr))
	}
	if _, err := run(ctx, cephBound, append(argv, path)...); err != nil {
		return fmt.Errorf("make monmap: %w", err)
	}
	if !c.spread {
		return nil
	}
	return c.copyToNodes(path)
}

// copyToNodes copies to the nodes what their daemons need.
func (c *ceph) copyToNodes(monmap string) error {
	text, err := os.ReadFile(monmap)
	if err != nil {
		return fmt.Errorf("read monmap: %w", err)
	}
	all := append([]string{"mon.", "client.admin", CephUser}, c.osds()...)
	for i := range c.count() {
		n := c.nodeOf(i)
		err := errors.Join(
			writeFile(n.Path("/var/lib/ceph/monmap"), string(text), 0o600),
			writeFile(n.Path("/var/lib/ceph/keyring"), c.keyring(all...), 0o600),
			writeFile(n.Path("/var/lib/ceph/ceph.conf"), c.conf("/var/lib/ceph", "/var/lib/ceph/keyring"), 0o600),
		)
		if err != nil {
			return fmt.Errorf("write Ceph files of %s: %w", n.Name, err)
		}
	}
	return nil
}

func (c *ceph) startMon(ctx context.Context, i int) error {
	dir := c.dataDir()
	err := c.runAt(ctx, i, "ceph-mon", "--mkfs", "-i", monName(i), "--monmap", dir+"/monmap", "--keyring", dir+"/keyring")
	if err != nil {
		return fmt.Errorf("make mon: %w", err)
	}
	return c.startDaemon("mon", monName(i), c.nodeOf(i))
}

func osdUUID(i int) string { return fmt.Sprintf("33333333-2222-3333-4444-55555555555%d", i) }

// makeStore makes an empty store for an OSD. A power cut clears the store. It is then made again
// with the same id, and Ceph fills it from the other OSDs.
func (c *ceph) makeStore(ctx context.Context, i int) error {
	outside := c.hostPath(i, fmt.Sprintf("osd-%d", i))
	if err := errors.Join(os.RemoveAll(outside), os.MkdirAll(outside, 0o700)); err != nil {
		return fmt.Errorf("make OSD folder: %w", err)
	}
	if err := c.runAt(ctx, i, "ceph-osd", "-i", strconv.Itoa(i), "--mkfs", "--osd-uuid", osdUUID(i)); err != nil {
		return fmt.Errorf("make OSD: %w", err)
	}
	return nil
}

// register adds the OSDs to the cluster.
func (c *ceph) register(ctx context.Context) error {
	var script strings.Builder
	for i := range c.count() {
		fmt.Fprintf(&script, "osd new %s\n", osdUUID(i))
	}
	if _, err := c.admin(ctx, script.String(), "ceph", "--connect-timeout", "20"); err != nil {
		return fmt.Errorf("register OSDs: %w", err)
	}
	return nil
}

// startDaemon runs a mon or OSD in the foreground: on a node, in its namespaces and cgroup, or
// beside the nodes.
func (c *ceph) startDaemon(kind, id string, n *Node) error {
	return c.startWith(kind, id, c.dataDir(), n)
}

// startWith is startDaemon with the ceph.conf of another folder.
func (c *ceph) startWith(kind, id, dir string, n *Node) error {
	name, watched := kind+"."+id, kind == "osd" && c.lab.writers != nil
	log, err := c.logOf(name, watched)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	argv := []string{"ceph-" + kind, "-f", "-i", id, "-c", filepath.Join(dir, "ceph.conf")}
	attr := &syscall.SysProcAttr{Setsid: true}
	if n != nil {
		group := filepath.Join(n.group(), "ceph-"+name)
		if err := os.MkdirAll(group, 0o755); err != nil {
			return errors.Join(fmt.Errorf("make cgroup: %w", err), log.Close())
		}
		argv = append([]string{c.lab.ns.exe, "enter", group, strconv.Itoa(n.InitPID())}, argv...)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, attr
	cmd.Dir = "/" // Debian 13 has a relative osd_class_dir, and an OSD without its classes rejects RBD images
	// As with cephadm. An OSD's address otherwise contains its PID, which a node of the lab often repeats after a reboot. The
	// monitors then ignore the OSD's boot if they have not marked it down, and its placement groups never become active.
	cmd.Env = append(os.Environ(), "CEPH_USE_RANDOM_NONCE=1")
	if watched {
		cmd.Stderr = &lineReader{osd: name, writers: c.lab.writers, rest: log}
	}
	if err := cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", name, err), log.Close())
	}
	d := &cephDaemon{cmd: cmd, ended: make(chan struct{}), node: n}
	go func() {
		_ = cmd.Wait() // the lab ends it
		_ = log.Close()
		close(d.ended)
	}()
	c.mu.Lock()
	c.daemons[name] = d
	c.mu.Unlock()
	return nil
}

// nodeBooted starts the daemons of a node that has booted again. At the first boot there are none.
func (c *ceph) nodeBooted(ctx context.Context, n *Node) error {
	i := n.Index - 1
	if !c.spread || i >= c.count() {
		return nil
	}
	c.mu.Lock()
	_, known := c.daemons["osd."+strconv.Itoa(i)]
	second := strconv.Itoa(c.secondOSD(n))
	_, hasSecond := c.daemons["osd."+second]
	c.mu.Unlock()
	if !known {
		return nil
	}
	if hasSecond {
		if err := c.startDaemon("osd", second, n); err != nil {
			return err
		}
	}
	if err := c.startDaemon("mon", monName(i), n); err != nil {
		return err
	}
	if !c.lab.opts.CephOnDisk && os.Remove(c.savedMark(i)) != nil {
		if err := c.makeStore(ctx, i); err != nil {
			return err
		}
	}
	return c.startDaemon("osd", strconv.Itoa(i), n)
}

// signal sends a signal to one daemon, or to all if name is "". On a node each process in the
// daemon's cgroup gets it.
func (c *ceph) signal(sig syscall.Signal, name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if name != "" && c.daemons[name] == nil {
		return fmt.Errorf("signal %s: no such daemon", name)
	}
	var errs []error
	for each, d := range c.daemons {
		if name != "" && name != each {
			continue
		}
		pids := []int{d.cmd.Process.Pid}
		if d.node != nil {
			pids = groupProcesses(filepath.Join(d.node.group(), "ceph-"+each))
		}
		for _, pid := range pids {
			if err := syscall.Kill(pid, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
				errs = append(errs, fmt.Errorf("signal %s: %w", each, err))
			}
		}
	}
	return errors.Join(errs...)
}

// StopCeph stops every mon and OSD with SIGSTOP.
func (l *Lab) StopCeph() error {
	l.Logf("Ceph stops")
	return l.ceph.signal(syscall.SIGSTOP, "")
}

// ContinueCeph ends StopCeph and StopCephDaemon.
func (l *Lab) ContinueCeph() error {
	l.Logf("Ceph continues")
	return l.ceph.signal(syscall.SIGCONT, "")
}

// StopCephDaemon stops one mon or OSD ("mon.a", "osd.0") with SIGSTOP.
func (l *Lab) StopCephDaemon(name string) error {
	l.Logf("%s stops", name)
	return l.ceph.signal(syscall.SIGSTOP, name)
}
