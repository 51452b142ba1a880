package volume

import (
	"os"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestCommandNeedsContainer: a command is refused if the container does not run here, for example
// because the node has rebooted. An upgrade whose command was refused is not rolled back.
func TestCommandNeedsContainer(t *testing.T) {
	run := t.TempDir()
	self, err := release.ProcessOf(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	for service, init := range map[core.ServiceName]release.Process{"runs": self, "ended": {}} {
		r := release.Record{
			Service: service, Epoch: 1, Run: 1, Init: init,
			Storage: release.Storage{Mount: run, Kind: release.KindLoop},
		}
		if err := r.Save(run); err != nil {
			t.Fatal(err)
		}
	}
	for service, want := range map[core.ServiceName]rpc.Code{"runs": "", "ended": rpc.CodeRefused, "never-here": rpc.CodeRefused} {
		if err := mayRunIn(run, service); (err == nil) != (want == "") || err != nil && rpc.CodeOf(err) != want {
			t.Errorf("%s: %v", service, err)
		}
	}
}
