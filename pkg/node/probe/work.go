package probe

import (
	"context"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

const onedUnit = "opennebula.service"

var showOnedUnit = []string{"systemctl", "show", "--property=ActiveState,Result,Job,InactiveExitTimestampMonotonic", onedUnit}

// FindWork implements agent.FindWork.
func (p *Prober) FindWork(ctx context.Context, name core.ServiceName) core.Work {
	if work := p.workingProcess(ctx, name); work != (core.Work{}) {
		return work
	}
	code, output, err := p.exec(ctx, name, showOnedUnit)
	if err != nil || code != 0 || !wasStopped(output) {
		return core.Work{}
	}
	return core.Work{Kind: core.WorkStoppedUnit, Name: onedUnit}
}

// workingProcess searches the container's processes. Reading the command line of a process that waits for the volume can
// block, and can't be canceled, so at most one search of a service is left behind.
func (p *Prober) workingProcess(ctx context.Context, name core.ServiceName) core.Work {
	if p.work == nil {
		return core.Work{}
	}
	if _, isRunning := p.searches.LoadOrStore(name, true); isRunning {
		return core.Work{}
	}
	found := make(chan core.Work, 1)
	go func() {
		work, err := p.work(name)
		if err != nil {
			p.log.Debug("can't list the processes of the container", "service", string(name), "err", err)
		}
		p.searches.Delete(name)
		found <- work
	}()
	select {
	case work := <-found:
		return work
	case <-ctx.Done():
		return core.Work{}
	}
}

// wasStopped reports whether the output of showOnedUnit describes a unit that has run since the boot, and was stopped in
// order. A unit that has failed, or still waits for its start, may suffer from a fault of the node.
func wasStopped(output string) bool {
	lines := strings.Fields(output)
	hasRun := slices.ContainsFunc(lines, func(line string) bool {
		since, ok := strings.CutPrefix(line, "InactiveExitTimestampMonotonic=")
		return ok && since != "0"
	})
	hasNoJob := slices.Contains(lines, "Job=") || slices.Contains(lines, "Job=0")
	isStopped := slices.Contains(lines, "ActiveState=inactive") && slices.Contains(lines, "Result=success")
	return hasRun && hasNoJob && isStopped
}
