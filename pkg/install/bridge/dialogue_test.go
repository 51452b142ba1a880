package bridge

import (
	"bytes"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
)

// newAnswersFor returns answers as from a file, and what is printed.
func newAnswersFor(given map[string]string) (*dialogue.Answers, *bytes.Buffer) {
	var printed bytes.Buffer
	return &dialogue.Answers{Console: &console.Console{Out: &printed, Err: &printed}, Given: given}, &printed
}

func TestBridgeGiven(t *testing.T) {
	a, printed := newAnswersFor(map[string]string{"bridge": "br7"})
	if name, err := Choose(t.Context(), a); name != "br7" || err != nil {
		t.Errorf("%q, %v", name, err)
	}
	if !strings.Contains(printed.String(), "`keepone bridge create br7`") {
		t.Errorf("printed %q", printed)
	}
	for _, bad := range []string{"../br7", "", "a name longer", "sixteen-letters-"} {
		a.Given["bridge"] = bad
		if _, err := Choose(t.Context(), a); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestOfferBridges(t *testing.T) {
	a, printed := newAnswersFor(nil)
	network := core.NetworkSpec{Bridge: "br7"}
	cluster := core.Spec{Services: []core.ServiceSpec{{Network: network}, {Network: network}, {Network: core.NetworkSpec{Bridge: "lo"}}, {Network: core.NetworkSpec{Bridge: "br8"}, Nodes: []core.NodeName{"n1"}}}}
	if err := OfferMissing(t.Context(), a, core.NodeSpec{Name: "n2"}, cluster); err != nil || strings.Count(printed.String(), "no bridge br7") != 1 || strings.Contains(printed.String(), "bridge lo") || strings.Contains(printed.String(), "br8") {
		t.Errorf("%v, printed %q", err, printed)
	}
}

func TestPlanBridgeNeedsAPort(t *testing.T) {
	for port, want := range map[string]string{"": "free for a bridge", "eno9": "no interface eno9"} {
		if _, err := planOn(t.Context(), hostnet.Host{}, "br0", port); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", port, err)
		}
	}
}

// TestBridgeAgain: if a bridge can't be created, the operator is asked again. lo can't have one.
func TestBridgeAgain(t *testing.T) {
	name := ""
	ask := func(con *console.Console) (err error) {
		a := &dialogue.Answers{Console: con, Asks: true}
		name, err = Choose(t.Context(), a)
		return err
	}
	screen, err := consoletest.Converse(t, ask, map[string]string{"Bridge into": "br77", "Interface for": "lo", "choose the bridge": "later"})
	if words := strings.Join(strings.Fields(screen), " "); err != nil || name != "br77" ||
		!strings.Contains(words, "no bridge br77") || !strings.Contains(words, "Press Enter to choose the bridge and its interface again, or type later") {
		t.Errorf("%q, %v\n%s", name, err, screen)
	}
}
