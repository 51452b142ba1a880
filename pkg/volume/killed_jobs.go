package volume

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	// killedJobsEvery is how often the daemon checks for the mounts of a killed job.
	killedJobsEvery = 3 * time.Second
	// killedJobTimeout is the timeout for one attempt to unmount them.
	killedJobTimeout = 30 * time.Second
)

// removeKilledJobs removes the mounts of jobs that were killed, also under an earlier daemon. The node can't run the
// service until they are gone.
func (s *Server) removeKilledJobs(ctx context.Context) {
	logged := map[core.ServiceName]bool{}
	for clock.Pause(ctx, killedJobsEvery) == nil {
		for _, spec := range s.Cluster.State().Spec.Services {
			attempt, cancel := clock.WithTimeout(ctx, killedJobTimeout)
			found, err := release.RemoveKilledJob(attempt, release.Dir(s.Jobs.RunDir, spec.Name))
			cancel()
			hasFailed := err != nil && !errors.Is(err, release.ErrJobRuns)
			if hasFailed && !logged[spec.Name] {
				s.Log.Warn("the mounts of an interrupted volume job can't be removed", "service", string(spec.Name), "err", err)
			} else if found && err == nil {
				s.Log.Info("the mounts of an interrupted volume job are removed", "service", string(spec.Name))
			}
			logged[spec.Name] = hasFailed
		}
	}
}
