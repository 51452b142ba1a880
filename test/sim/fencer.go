package sim

import (
	"context"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

const cutOffLimit = 12 * time.Second

// newExecutor returns the real executor of fences of a daemon that starts.
func (d *daemon) newExecutor() *fence.Executor {
	return fence.NewExecutor(fence.ExecutorConfig{
		Self: d.n.name, Replica: raftMember{agentParts{d}}, BMCs: d.devices.reader, Storage: cutter{d},
		Costs:   d.powerOffCost,
		PowerOn: d.devices.power.OnLater,
		Log:     slog.New(traceHandler{d.n}),
		Current: d.current,
	})
}

// cutter is the storage helper of a daemon.
type cutter struct{ d *daemon }

// CutOff implements fence.Storage.
func (c cutter) CutOff(ctx context.Context, order storage.CutOff) (storage.CutOffDid, error) {
	p := processOf(ctx)
	s := p.within(cutOffLimit)
	s.parent = spanOf(ctx)
	if !p.w.net.reachesCeph(c.d.n) {
		if err := (hand{p, s}).Pause(s, cephTimeout); err != nil {
			return storage.CutOffDid{}, err
		}
		return storage.CutOffDid{}, &fault.Failure{Code: fault.CodeCephAway, Message: "Ceph does not answer"}
	}
	image := p.w.image(core.ServiceName(order.Volume.Image)) // named after its service
	if order.Volume.LUN == "" {
		return takeover.RBD{Image: control{p: p, s: s, img: image}}.CutOff(p.ctx(s), order)
	}
	var did storage.CutOffDid
	err := image.onLUN(p, s, c.d.n, func(ctx context.Context, l takeover.LUN) (err error) {
		did, err = l.CutOff(ctx, order)
		return err
	})
	if err == nil && p.w.shape.NoAbort {
		p.w.checks.breaks("I6: %s has a storage proof from a target that can't abort pending writes", c.d.n.name)
	}
	return did, err
}
