package guard

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Options of the process keepone-guard.
type Options struct {
	RunDir       string
	ConfFile     string // of a host without keeponed. Empty: guard.conf in RunDir
	Log          *slog.Logger
	OpenWatchdog func(device string, timeout time.Duration) (Watchdog, error) // nil if there is none
	OnBeat       func()                                                       // called after each heartbeat. It must not block. nil: none
}

// Process is the guard of this machine.
type Process struct {
	guard   *Guard
	machine *machine
	links   *udpLinks
	control *controlSocket
}

// NewProcess returns the guard of this machine. It has the leases that the previous guard of this
// boot has saved.
func NewProcess(o Options) (*Process, error) {
	bootID, err := release.BootID(o.RunDir)
	if err != nil {
		return nil, fmt.Errorf("start guard: %w", err)
	}
	p := &Process{machine: newMachine(o.RunDir), links: &udpLinks{buf: make([]byte, MaxDatagram+1)}}
	p.guard = New(Config{
		BootID: bootID, Log: o.Log, OpenWatchdog: o.OpenWatchdog, OnBeat: o.OnBeat,
		Node: p.machine, Pauser: p.machine, Links: p.links, Peers: udpPeers{o.RunDir, p.links},
		Files: &runFiles{dir: o.RunDir, confFile: o.ConfFile, records: map[core.ServiceName][2]fileStamp{}},
	})
	p.control = &controlSocket{guard: p.guard}
	p.guard.serve = p.control.serve
	p.links.watch = p.machine.watch
	p.machine.problems, p.links.problems = p.guard.problems, p.guard.problems
	return p, nil
}

// Run works until ctx is done. It returns an error only if it can't start.
func (p *Process) Run(ctx context.Context) error {
	if err := p.machine.open(); err != nil {
		return fmt.Errorf("start guard: %w", err)
	}
	defer p.machine.close()
	if err := p.control.open(p.machine.runDir); err != nil {
		return fmt.Errorf("start guard: %w", err)
	}
	defer p.control.close()
	if err := p.machine.watch(p.control.socket); err != nil {
		return fmt.Errorf("start guard: %w", err)
	}
	defer p.links.close()
	woken := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { p.machine.Wake(); close(woken) })
	defer func() {
		if !stop() {
			<-woken // before its file is closed: another file could have the same number then
		}
	}()
	p.guard.Run(ctx)
	return nil
}
