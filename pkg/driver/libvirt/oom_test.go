package libvirt

import (
	"strings"
	"testing"
	"time"
)

// oomSummary has the format of dump_oom_victim in Linux's mm/oom_kill.c.
func oomSummary(uptime, scope, group string) string {
	return "<6>[" + uptime + "] oom-kill:constraint=CONSTRAINT_NONE,nodemask=(null),cpuset=/,mems_allowed=0," + scope +
		",task_memcg=" + group + ",task=qemu-kvm-one,pid=4711,uid=9869\n"
}

func TestKillForLackOfMemory(t *testing.T) {
	const ofSystemd = `/machine.slice/machine-qemu\x2d3\x2done\x2d7.scope/libvirt/emulator`
	for name, c := range map[string]struct {
		log  string
		want bool
	}{
		"under systemd":      {oomSummary("  999.500000", "global_oom", ofSystemd), true},
		"without systemd":    {oomSummary("  999.500000", "global_oom", "/machine/qemu-3-one-7.libvirt-qemu/emulator"), true},
		"another VM":         {oomSummary("  999.500000", "global_oom", strings.Replace(ofSystemd, "x2d7", "x2d77", 1)), false},
		"an earlier kill":    {oomSummary("  500.000000", "global_oom", ofSystemd), false},
		"the VM's own limit": {oomSummary("  999.500000", "oom_memcg="+ofSystemd, ofSystemd), false},
		"no log":             {"", false},
	} {
		l := &CrashLog{ReadKernelLog: func() KernelLog { return KernelLog{Text: c.log, Uptime: 1060 * time.Second} }}
		found := l.withCause(Crash{VM: 7, At: crashTime}, Crash{}, crashTime.Add(time.Minute))
		c.log = "" // the ring buffer is overwritten
		if later := l.withCause(Crash{VM: 7, At: crashTime}, found, crashTime.Add(time.Hour)); found.LacksMemory != c.want || later != found {
			t.Errorf("%s: %+v, and later %+v", name, found, later)
		}
	}
}
