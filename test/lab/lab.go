package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// MaxNodes is the size of the largest cluster that keepone supports.
const MaxNodes = 15

// Options describes a lab.
type Options struct {
	Nodes        int
	NoCeph       bool       // only nodes and BMCs
	CephSpread   bool       // a mon and an OSD on each of the first three nodes, instead of one of each beside the nodes
	Machines     bool       // the nodes are virtual machines
	SlowMotion   bool       // the clocks of emulated machines run slowly
	Bonds        bool       // each machine has two cables to the switch of link 0
	DefaultPaxos bool       // keep Ceph's default timing of proposals
	CephTiming   CephTiming // with CephSpread: how soon Ceph notices a lost node
	CephNodes    int        // with CephSpread: how many nodes have a monitor and an OSD, if more than three
	CephOnDisk   bool       // the OSDs use BlueStore on a file, so their data survives a power cut of all nodes
	// SlowBoot: a node that its BMC switches on does not boot until PowerOn is called. Real nodes take
	// minutes, and the lab's only milliseconds: with its OSD and monitor back so early, Ceph would
	// recover sooner than it can.
	SlowBoot bool
	// Frontend is a tar file with a real OpenNebula, which replaces the stand-in. It needs PrepareRealFrontend.
	Frontend string
	// OnlyAPI makes clients write their records through OpenNebula's API, as they do with Frontend.
	OnlyAPI    bool
	LogWriters bool      // the OSD logs each answer, for WriteSpans
	Programs   string    // the folder below Work with the nodes' first programs; "": BinDir
	Log        io.Writer // gets one line for each action; nil: no log
}

// Lab is a cluster of nodes without keepone. Its methods are safe for concurrent use.
type Lab struct {
	Work, BinDir string

	ns       *Namespaces
	opts     Options
	nodes    []*Node
	bmcs     []*BMC
	net      *network
	ceph     *ceph
	chassis  *chassisServer
	doServer *commandServer // nil until AcceptCommands

	records atomic.Uint64 // the highest number that a client has used
	writers *Writers      // nil unless Options.LogWriters is set

	logMu sync.Mutex
	began time.Time
}

// New makes the network, nodes, BMCs and Ceph of a lab. Call it once in each process in namespaces.
// After an error nothing needs to be closed.
func New(ctx context.Context, ns *Namespaces, opts Options) (*Lab, error) {
	if opts.Nodes < 1 || opts.Nodes > MaxNodes || (opts.CephSpread && opts.Nodes < 3) {
		return nil, fmt.Errorf("make lab: %d nodes: 1 to %d are possible, 3 at least with Ceph spread over them", opts.Nodes, MaxNodes)
	}
	if opts.LogWriters && opts.NoCeph {
		return nil, errors.New("make lab: LogWriters needs Ceph")
	}
	l := &Lab{Work: ns.Work, BinDir: ns.BinDir, ns: ns, opts: opts, began: time.Now()}
	for i := 1; i <= opts.Nodes; i++ {
		l.nodes = append(l.nodes, newNode(l, i))
	}
	if err := l.makeBackends(); err != nil {
		return nil, err
	}
	if err := l.build(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("make lab: %w", err), l.Down(context.WithoutCancel(ctx)))
	}
	l.Logf("lab of %d nodes is up after %v", opts.Nodes, time.Since(l.began).Round(time.Millisecond))
	return l, nil
}

func (l *Lab) build(ctx context.Context) error {
	var err error
	if l.net, err = newNetwork(ctx, l.opts.Nodes); err != nil {
		return err
	}
	if !l.opts.NoCeph {
		if l.opts.LogWriters {
			l.writers = &Writers{}
		}
		l.ceph = newCeph(l)
		if err := l.ceph.generateKeys(ctx); err != nil {
			return err
		}
		if err := l.ceph.writeClientFiles(); err != nil {
			return err
		}
	}
	if l.HasRealFrontend() {
		if err := l.writeKVMHostFiles(); err != nil {
			return err
		}
	}
	if l.chassis, err = serveChassis(l); err != nil {
		return err
	}
	if err := l.startBMCs(ctx); err != nil { // a virtual machine needs its BMC to start
		return err
	}
	var steps []func(context.Context) error
	if l.ceph != nil && !l.opts.CephSpread {
		steps = append(steps, l.ceph.start)
	}
	for _, n := range l.nodes {
		steps = append(steps, n.PowerOn)
	}
	if err := together(ctx, steps...); err != nil {
		return err
	}
	if l.ceph != nil && l.opts.CephSpread {
		return l.ceph.start(ctx)
	}
	return nil
}

// together runs all steps at the same time and waits for all of them.
func together(ctx context.Context, steps ...func(context.Context) error) error {
	errs := make([]error, len(steps))
	var wg sync.WaitGroup
	for i, step := range steps {
		wg.Go(func() { errs[i] = step(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Node returns node i. The first one is 1.
func (l *Lab) Node(i int) *Node { return l.nodes[i-1] }

// Nodes returns all nodes in order.
func (l *Lab) Nodes() []*Node { return l.nodes }

// Down powers all nodes off and ends Ceph and the BMCs. The end of the namespaces ends what is
// left.
func (l *Lab) Down(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	var err error
	if l.doServer != nil {
		err = l.doServer.close() // no more power-on by a command
	}
	steps := make([]func(context.Context) error, 0, len(l.nodes))
	for _, n := range l.nodes {
		steps = append(steps, n.PowerCut)
	}
	err = errors.Join(err, together(ctx, steps...))
	for _, b := range l.bmcs {
		err = errors.Join(err, b.close())
	}
	if l.chassis != nil {
		err = errors.Join(err, l.chassis.close())
	}
	if l.ceph != nil {
		err = errors.Join(err, l.ceph.close())
	}
	return err
}

// Logf writes a line with the age of the lab to its log.
func (l *Lab) Logf(format string, args ...any) {
	if l.opts.Log == nil {
		return
	}
	l.logMu.Lock()
	defer l.logMu.Unlock()
	fmt.Fprintf(l.opts.Log, "%8.3f %s\n", time.Since(l.began).Seconds(), fmt.Sprintf(format, args...))
}

// Printf is Logf for a line that is also printed in the output of the test.
func (l *Lab) Printf(format string, args ...any) {
	l.Logf(format, args...)
	fmt.Fprintf(l.ns.Stdio.Out, format+"\n", args...)
}

// run runs a program and returns its output. Its error quotes the last part.
func run(ctx context.Context, bound time.Duration, argv ...string) (string, error) {
	return runWith(ctx, bound, nil, argv...)
}

func runWith(ctx context.Context, bound time.Duration, stdin io.Reader, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin = stdin
	return output(ctx, cmd)
}

// output runs cmd and returns at most 4 MB of its output.
func output(ctx context.Context, cmd *exec.Cmd) (string, error) {
	out := &boundedBuffer{limit: 4 << 20}
	cmd.Stdout, cmd.Stderr = out, out
	if cmd.WaitDelay == 0 {
		cmd.WaitDelay = time.Second
	}
	err := cmd.Run()
	if err == nil {
		return out.String(), nil
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return out.String(), fmt.Errorf("run %s: %w: %s", filepath.Base(cmd.Path), err, out.tail(400))
}

// boundedBuffer keeps the first limit bytes that are written to it.
type boundedBuffer struct {
	mu    sync.Mutex
	text  []byte
	limit int
}

func (b *boundedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p[:min(len(p), b.limit-len(b.text))]...)
	return len(p), nil
}

func (b *boundedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}

func (b *boundedBuffer) tail(n int) string {
	s := b.String()
	return s[max(0, len(s)-n):]
}

// poll calls ready every few milliseconds until it returns true. Its error names what it waited
// for.
func poll(ctx context.Context, bound time.Duration, what string, ready func() bool) error {
	return pollEvery(ctx, 5*time.Millisecond, bound, what, ready)
}

// pollEvery is poll with another interval.
func pollEvery(ctx context.Context, interval, bound time.Duration, what string, ready func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for !ready() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", what, ctx.Err())
		case <-tick.C:
		}
	}
	return nil
}

func writeFile(path, text string, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), mode)
}
