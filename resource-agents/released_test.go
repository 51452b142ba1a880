package agents

import (
	"bytes"
	"testing"

	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/container"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/controller"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/rbd"
	"github.com/keepone-ha/keepone/test/released"
)

// TestReleasedMetadata keeps the parameters and actions of the released versions's resource agents.
func TestReleasedMetadata(t *testing.T) {
	var lines []string
	for _, agent := range []*ocf.Agent{rbd.New(node.Open), container.New(node.Open), controller.New(node.Open)} {
		var text bytes.Buffer
		if err := agent.WriteMetadata(&text); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, released.Metadata(t, agent.Name, text.Bytes())...)
		for _, action := range agent.Actions { // also one that the metadata can't name, see pkg/pacemaker/ocf
			lines = append(lines, agent.Name+" action "+string(action.Verb))
		}
	}
	released.Want(t, "testdata/released.txt", lines)
}
