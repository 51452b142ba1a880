// Package manual runs the commands of the tutorial, of the README, and of procedures in the manual.
package manual

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		{
			Name: "manual/tutorial", Nodes: 3, Takes: 2 * time.Minute, Limit: 12 * time.Minute, Needs: harness.Needs,
			Prepare: harness.GetSSHServer,
			Run:     func(ctx context.Context, t *lab.T) error { return followTutorial(ctx, t.Lab) },
		},
		{
			Name: "defaults/first-evening", Nodes: 3, Takes: 2 * time.Minute, Limit: 12 * time.Minute, Needs: harness.Needs,
			Prepare: harness.GetSSHServer,
			Run:     func(ctx context.Context, t *lab.T) error { return followReadme(ctx, t.Lab) },
		},
		{
			Name: "defaults/first-backup", Nodes: 3, Takes: 2 * time.Minute, Limit: 12 * time.Minute, Needs: harness.Needs,
			Prepare: harness.GetSSHServer,
			Run:     func(ctx context.Context, t *lab.T) error { return followReadmeWithBackups(ctx, t.Lab) },
		},
		harness.Setup{Form: formInVMPool, Takes: time.Minute}.Case("manual/move-volume", moveVolume),
	}
}
