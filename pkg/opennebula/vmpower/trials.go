package vmpower

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
)

// This file connects package trial with the daemon. Each reading of the protection finds the trials that are needed, and stores
// their results.

// trialsIdle is the pause after a round without a trial.
const trialsIdle = 2 * time.Second

// trialRunners contains a runner for each front-end that runs on this node.
type trialRunners struct {
	mu  sync.Mutex
	all map[core.ServiceName]grantRunner
}

// grantRunner is the runner for one grant, because another holder may store newer results between two grants.
type grantRunner struct {
	*trial.Runner
	epoch core.Epoch
}

func (s *Server) trialRunner(service core.ServiceName) *trial.Runner {
	epoch := s.Cluster.State().Services[service].Epoch
	s.trials.mu.Lock()
	defer s.trials.mu.Unlock()
	if runner, has := s.trials.all[service]; has && runner.epoch == epoch {
		return runner.Runner
	}
	if s.trials.all == nil {
		s.trials.all = map[core.ServiceName]grantRunner{}
	}
	try := func(ctx context.Context, host string, t libvirt.Trial) (libvirt.TrialResult, error) {
		return s.LibvirtOverSSH(service, host).Try(ctx, t)
	}
	s.trials.all[service] = grantRunner{&trial.Runner{Try: try}, epoch}
	return s.trials.all[service].Runner
}

// keepTrying runs the trials of the front-ends on this node, until ctx is canceled.
func (s *Server) keepTrying(ctx context.Context) {
	for pause := trialsIdle; clock.Pause(ctx, pause) == nil; {
		pause = trialsIdle
		for service, holder := range s.RunningFrontEnds() {
			if holder == s.Node && s.RunTrials(ctx, service) > 0 {
				pause = trial.RoundPause
			}
		}
	}
}

// RunTrials runs one round of the trials that the last reading of a front-end on this node has found due. It returns their number.
func (s *Server) RunTrials(ctx context.Context, service core.ServiceName) int {
	return s.trialRunner(service).Round(ctx, func() bool {
		state := s.Cluster.State()
		_, restarts := opennebula.Restarts(&state, service)
		mayAct := restarts && s.RunningFrontEnds()[service] == s.Node && !state.Maintenance.On
		return mayAct && !opennebula.IsInFailure(&state, s.OwnView(state), service, s.Cluster.Now())
	})
}
