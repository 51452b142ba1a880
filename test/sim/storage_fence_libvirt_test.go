package sim

import "testing"

func TestOldCopyIsKilledWhileLibvirtHangs(t *testing.T) {
	p := play(t, fenceCluster+"at 10s unreachable n3 for 90s\nat 95s libvirt-hangs n3\nrun 3m")
	p.wantEvent(eventVM, "vm4 is destroyed on n3")
	p.wantEachVMOnce()
}
