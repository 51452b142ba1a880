package status

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// repairWaitProblem returns the finding for a service that does not respond, and whose container is kept running.
func (b builder) repairWaitProblem(svc Service) Finding {
	stored := b.state.Services[core.ServiceName(svc.Name)]
	wait := stored.Grant.Wait
	f := Finding{Title: It("does not respond, and keepone waits for its repair"), Evidence: terminal.Capitalize("it " + svc.Reason)}
	limit := terminal.Duration(wait.Timeout().Seconds())
	restartNow := "To restart the container at once: `keepone service restart " + svc.Name + "`"
	if wait.Work != (core.Work{}) {
		f.Cause = describeWork(wait.Work)
		f.Effect = fmt.Sprintf("The container keeps running on %s until the work has ended, for at most %s after the failure", svc.Holder, limit)
		f.Steps = []string{"finish the work, and start OpenNebula. For more time: `keepone maintenance on`", restartNow}
		return f
	}
	var nodes []string
	for _, name := range stored.UnresponsiveNodes() {
		nodes = append(nodes, string(name))
	}
	f.Cause = "its start has timed out on " + terminal.Names(nodes, "and") + ", so the fault is probably in the container"
	f.Effect = fmt.Sprintf("The container keeps running on %s. keepone tries again %s after the failure", svc.Holder, limit)
	f.Steps = []string{
		fmt.Sprintf("in the container on %s, run `systemctl --failed` and read /var/log/one/oned.log. keepone waits longer while you work there", svc.Holder),
		restartNow,
	}
	return f
}

// describeWork returns a clause that says what keepone has found in a container.
func describeWork(work core.Work) string {
	switch work.Kind {
	case core.WorkShell:
		return "an operator uses a shell in its container"
	case core.WorkStoppedUnit:
		return work.Name + " was stopped in its container"
	case core.WorkProgram:
	}
	return work.Name + " runs in its container"
}

// workAdvice returns the steps for a failing probe whose holder delays the failure.
func workAdvice(work core.Work) []string {
	return []string{fmt.Sprintf("finish the work, and start OpenNebula. The restart waits for at most %s, because %s",
		terminal.Duration(work.Timeout().Seconds()), describeWork(work))}
}
