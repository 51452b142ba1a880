package bench

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// What one monitor call starts.
const (
	phaseForks = "forks"
	phaseExecs = "execs"
)

// monitored is an agent's monitor as Pacemaker calls it.
type monitored struct {
	agent string
	env   []string
	code  int         // exit code while the service runs
	asks  lab.Program // the daemon that the monitor asks, whose CPU time counts too; empty: none
}

// measureMonitors measures the CPU time of the more expensive of a service's two monitors. They
// start no programs.
func measureMonitors(ctx context.Context, m *pcmk.Managed) (harness.Sample, error) {
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	s := harness.Sample{Phases: map[string]float64{}}
	for name, agent := range map[string]monitored{
		"container": {pcmk.AgentFolder + "container", []string{"OCF_RESOURCE_INSTANCE=" + m.Resource(), "OCF_RESKEY_service=" + harness.Service, "OCF_RESKEY_mode=container"}, 0, lab.Daemon},
		"rbd":       {pcmk.AgentFolder + "rbd", []string{"OCF_RESOURCE_INSTANCE=rbd-" + harness.Service, "OCF_RESKEY_service=" + harness.Service}, 8, lab.Daemon},
	} {
		one, err := agent.measure(ctx, holder)
		if err != nil {
			return s, err
		}
		if one.Phases[phaseForks] != 0 || one.Phases[phaseExecs] != 1 {
			return s, fmt.Errorf("a monitor of %s starts others: %v", name, one.Phases)
		}
		s.Phases[name] = one.Value
		s.Value = max(s.Value, one.Value)
		s.Phases[phaseForks], s.Phases[phaseExecs] = one.Phases[phaseForks], one.Phases[phaseExecs]
	}
	return s, nil
}

// stockMonitor measures ocf:heartbeat:lxc.
func stockMonitor(ctx context.Context, s *stock) (harness.Sample, error) {
	holder, err := s.holder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	return monitored{
		agent: "/usr/lib/ocf/resource.d/heartbeat/lxc",
		env:   []string{"OCF_RESOURCE_INSTANCE=" + harness.Service, "OCF_RESKEY_container=" + harness.Service, "OCF_RESKEY_config=" + pcmk.StockDirectory + "/config"},
	}.measure(ctx, holder)
}

// measure returns the CPU time of one monitor call in milliseconds, and what it starts.
func (m monitored) measure(ctx context.Context, n *lab.Node) (harness.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	cpu, err := m.cpu(ctx, n)
	if err != nil {
		return harness.Sample{}, err
	}
	const trace = "/var/log/monitor.strace"
	follow := []string{"strace", "-f", "-e", "trace=clone,clone3,fork,vfork,execve", "-o", trace}
	if _, err := n.Exec(ctx, "sh", "-c", m.script(1, strings.Join(follow, " "))); err != nil {
		return harness.Sample{}, err
	}
	text, err := os.ReadFile(n.Path(trace))
	if err != nil {
		return harness.Sample{}, fmt.Errorf("read trace: %w", err)
	}
	forks, execs := births(string(text))
	return harness.Sample{Value: cpu, Phases: map[string]float64{phaseForks: float64(forks), phaseExecs: float64(execs)}}, nil
}

// monitors is the number of calls in one measurement: the shell and the kernel count in hundredths
// of a second.
const monitors = 100

// cpu returns the CPU time of one call. It divides the shell's figure for many calls, and adds the
// time of the daemon that the monitor asks.
func (m monitored) cpu(ctx context.Context, n *lab.Node) (float64, error) {
	before, err := m.daemonTime(ctx, n)
	if err != nil {
		return 0, err
	}
	out, err := n.Exec(ctx, "sh", "-c", m.script(monitors, "")+"\ntimes")
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	after, err := m.daemonTime(ctx, n)
	if err != nil {
		return 0, err
	}
	sum := after - before
	lines := strings.Split(strings.TrimSpace(out), "\n")
	fields := strings.Fields(lines[len(lines)-1]) // the last line has the children's user and system time
	if len(fields) != 2 {
		return 0, fmt.Errorf("read times: not two times: %s", out)
	}
	for _, field := range fields {
		took, err := time.ParseDuration(field)
		if err != nil {
			return 0, fmt.Errorf("read times: %w: %s", err, out)
		}
		sum += took
	}
	return sum.Seconds() * 1000 / monitors, nil
}

// daemonTime returns the CPU time of the daemon so far, with its children. It includes what the
// daemon does at rest.
func (m monitored) daemonTime(ctx context.Context, n *lab.Node) (time.Duration, error) {
	if m.asks == "" {
		return 0, nil
	}
	own, children, err := cpuTime(ctx, n, strconv.Itoa(n.PID(ctx, m.asks)))
	return own + children, err
}

// script calls the monitor a number of times, optionally below another program, and ends at the
// first failure.
func (m monitored) script(times int, below string) string {
	return fmt.Sprintf(`export OCF_ROOT=/usr/lib/ocf OCF_RESKEY_CRM_meta_interval=10000 %s
i=0
while [ $i -lt %d ]; do
%s %s monitor >/dev/null 2>&1
[ $? = %d ] || exit 1
i=$((i+1))
done`, strings.Join(m.env, " "), times, below, m.agent, m.code)
}

// births counts new processes without threads, and new programs, in a trace.
func births(trace string) (forks, execs int) {
	for line := range strings.Lines(trace) {
		_, call, _ := strings.Cut(line, " ")
		call = strings.TrimLeft(call, " ")
		name, _, _ := strings.Cut(call, "(")
		switch {
		case strings.Contains(call, " = -1 "):
		case name == "execve":
			execs++
		case name == "fork", name == "vfork", (name == "clone" || name == "clone3") && !strings.Contains(call, "CLONE_THREAD"):
			forks++
		}
	}
	return forks, execs
}
