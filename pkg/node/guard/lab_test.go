//go:build lab

package guard

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// The lab tests run keepone-guard with a process in a real cgroup. They need root and cgroup v2.

type labGuard struct {
	t       *testing.T
	runDir  string
	cmd     *exec.Cmd
	service *exec.Cmd
	granted atomic.Bool   // heartbeats are acknowledged, with a lease for the service
	named   chan struct{} // a heartbeat has named the service
}

const labLease = time.Second

func newLabGuard(t *testing.T) *labGuard {
	if os.Geteuid() != 0 {
		t.Fatal("the lab tests of pkg/node/guard need root")
	}
	runDir, err := os.MkdirTemp("/dev/shm", "keepone-guard-") // tmpfs, as /run is
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(runDir) })
	l := &labGuard{t: t, runDir: runDir, named: make(chan struct{}, 1)}
	conf := Conf{Cluster: "c", Node: "n0", Heartbeat: 200 * time.Millisecond, Lease: labLease}
	for link := range 2 {
		conf.Links = append(conf.Links, labAddr(t, link))
	}
	for node := range 5 {
		peer := Peer{Node: core.NodeName("n" + strconv.Itoa(node)), Key: Key{byte(node)}}
		for link := range 2 {
			peer.Links = append(peer.Links, labAddr(t, link))
		}
		l.daemon(conf, peer)
		conf.Peers = append(conf.Peers, peer)
	}
	if err := WriteConf(l.runDir, conf); err != nil {
		t.Fatal(err)
	}
	l.start(filepath.Join(buildGuard(t), "keepone-guard"))
	return l
}

// labAddr returns an address with a free port. 127.0.0.1 is the first link, 127.0.0.2 the second.
func labAddr(t *testing.T, link int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, byte(link + 1)}), freePort(t).Port())
}

func buildGuard(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("go", "build", "-trimpath", "-o", dir, "github.com/keepone-ha/keepone/cmd/keepone-guard")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build guard: %v: %s", err, out)
	}
	return dir
}

// daemon receives heartbeats as a node's daemon does. The one of n0 acknowledges them.
func (l *labGuard) daemon(conf Conf, peer Peer) {
	var r *Receiver
	var err error
	made := make(chan struct{})
	r, err = NewReceiver(ReceiverConf{
		Cluster: "c", Node: peer.Node, Links: peer.Links, Log: slog.New(slog.DiscardHandler),
		Peers: []Peer{{Node: "n0", Key: peer.Key, Links: conf.Links}},
		Deliver: func(a Arrival) {
			<-made
			if peer.Node != "n0" || !l.granted.Load() {
				return
			}
			h := a.Heartbeat
			_ = r.SendAck("n0", Ack{
				BootID: h.BootID, Seq: h.Seq, Sent: h.Sent, Term: 1, Lease: labLease, Grants: []GrantID{{"one", 1}},
			})
			if len(h.Services) > 0 {
				select {
				case l.named <- struct{}{}:
				default:
				}
			}
		},
	})
	if err != nil {
		l.t.Fatal(err)
	}
	close(made)
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() { _ = r.Run(ctx) })
	l.t.Cleanup(func() { cancel(); work.Wait() })
}

func (l *labGuard) start(program string) {
	l.cmd = exec.Command(program, "--run-dir", l.runDir)
	l.cmd.Stderr = os.Stderr
	if err := l.cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = l.cmd.Process.Kill(); _ = l.cmd.Wait() })
}

// run starts a process in a cgroup, saves its record, and waits until a heartbeat names it.
func (l *labGuard) run() {
	l.t.Helper()
	root := "/sys/fs/cgroup"
	var st unix.Statfs_t
	if unix.Statfs(root, &st) != nil || st.Type != unix.CGROUP2_SUPER_MAGIC {
		root = "/sys/fs/cgroup/unified"
	}
	group := filepath.Join(root, fmt.Sprintf("keepone-guard-%d", os.Getpid()))
	if err := os.MkdirAll(group, 0o755); err != nil {
		l.t.Fatal(err)
	}
	dir, err := os.Open(group)
	if err != nil {
		l.t.Fatal(err)
	}
	defer func() { _ = dir.Close() }()
	l.service = exec.Command("sleep", "600")
	l.service.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(dir.Fd())}
	l.granted.Store(true)
	l.waitLease()
	if err := l.service.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = l.service.Process.Kill(); _ = l.service.Wait(); _ = os.Remove(group) })
	r := release.Record{Service: "one", Epoch: 1, Run: 1, Cgroups: release.Cgroups{Container: group}}
	if err := r.Save(l.runDir); err != nil {
		l.t.Fatal(err)
	}
	select {
	case <-l.named:
	case <-time.After(waitLimit):
		l.t.Fatal("no heartbeat names the service")
	}
}

// waitLease waits until the guard has a lease for the service.
func (l *labGuard) waitLease() {
	l.t.Helper()
	for limit := time.Now().Add(waitLimit); time.Now().Before(limit); {
		client, err := Dial(l.runDir)
		if err != nil {
			continue
		}
		_, ok, err := client.Lease(l.t.Context(), "one", 1)
		_ = client.Close()
		if err == nil && ok {
			return
		}
	}
	l.t.Fatal("the guard has no lease for the service")
}

// waitExit returns how long the process of the service still ran.
func (l *labGuard) waitExit(limit time.Duration) time.Duration {
	l.t.Helper()
	p, err := release.ProcessOf(l.service.Process.Pid)
	if err != nil {
		l.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), limit)
	defer cancel()
	started := time.Now()
	if err := p.Wait(ctx); err != nil {
		l.t.Fatalf("the service still runs after the end of its lease: %v", err)
	}
	return time.Since(started)
}

func (l *labGuard) alive() bool {
	p, err := release.ProcessOf(l.service.Process.Pid)
	if err != nil {
		return false
	}
	alive, _ := p.Alive()
	return alive
}

// TestLabLeaseEnds: without acknowledgements the service is stopped one lease later (I5).
func TestLabLeaseEnds(t *testing.T) {
	l := newLabGuard(t)
	l.run()
	l.granted.Store(false)
	took := l.waitExit(labLease + 2*time.Second)
	t.Logf("stopped %v after the last acknowledgement", took)
}

// TestLabStoppedGuardWakes: a guard that was stopped until after the end of the lease contains the
// service as soon as it continues, although acknowledgements are waiting (I5).
func TestLabStoppedGuardWakes(t *testing.T) {
	l := newLabGuard(t)
	l.run()
	if err := unix.Kill(l.cmd.Process.Pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	<-time.After(labLease + labLease/2) // the lease ends in real time: CLOCK_BOOTTIME can't be faked for a process
	if !l.alive() {
		t.Fatal("the service was stopped while the guard was")
	}
	if err := unix.Kill(l.cmd.Process.Pid, unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	t.Logf("stopped %v after the guard continued", l.waitExit(time.Second))
}

// TestLabKilledGuardIsReplaced: a guard that was killed and started again knows the deadline (I5).
func TestLabKilledGuardIsReplaced(t *testing.T) {
	l := newLabGuard(t)
	l.run()
	program := l.cmd.Path
	if err := l.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = l.cmd.Wait()
	l.granted.Store(false)
	l.start(program)
	t.Logf("stopped %v after the guard was killed", l.waitExit(labLease+time.Second))
}

// TestLabFootprint measures the guard of a cluster with five nodes and two links.
func TestLabFootprint(t *testing.T) {
	l := newLabGuard(t)
	l.run()
	before := cpuTime(t, l.cmd.Process.Pid)
	const period = 10 * time.Second
	<-time.After(period)
	share := 100 * float64(cpuTime(t, l.cmd.Process.Pid)-before) / float64(period)
	rss := statusLine(t, l.cmd.Process.Pid, "VmRSS:")
	t.Logf("RSS %d kB, CPU %.2f %% of a core", rss, share)
	if rss > 8<<10 {
		t.Errorf("RSS %d kB is above 8 MB", rss)
	}
	if !l.alive() {
		t.Error("contained although its lease was renewed")
	}
}

// cpuTime returns the CPU time of all threads. It reads schedstat, because clock ticks are too
// coarse.
func cpuTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil || len(files) == 0 {
		t.Fatalf("no schedstat: %v", err)
	}
	var sum time.Duration
	for _, file := range files {
		text, _ := os.ReadFile(file)
		field, _, _ := strings.Cut(string(text), " ")
		nanos, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		sum += time.Duration(nanos)
	}
	return sum
}

func statusLine(t *testing.T, pid int, key string) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == key {
			n, _ := strconv.Atoi(f[1])
			return n
		}
	}
	t.Fatalf("no %s in status", key)
	return 0
}
