package membership

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestWithoutSecrets: an invited node is not a member yet. It learns no password, not even a sealed
// one.
func TestWithoutSecrets(t *testing.T) {
	spec := core.Spec{
		Cluster: "garage",
		Nodes:   []core.NodeSpec{{Name: "n1", BMC: &core.BMCSpec{Address: "10.1.0.101", User: "keepone", Password: "hush"}}},
		Services: []core.ServiceSpec{{
			Name: "one", Network: core.NetworkSpec{Bridge: "br0"}, Probes: []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "hush"}},
		}},
	}
	text, err := json.Marshal(withoutSecrets(spec))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"garage", "n1", "10.1.0.101", "br0"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s is missing in %s", want, text)
		}
	}
	if strings.Contains(string(text), "hush") || spec.Nodes[0].BMC.Password != "hush" {
		t.Errorf("a password was sent or lost: %s, %+v", text, spec.Nodes[0].BMC)
	}
}
