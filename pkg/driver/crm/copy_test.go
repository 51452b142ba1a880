package crm

import (
	"os"
	"path/filepath"
	"testing"
)

// simulateOfVersion3 behaves as crm_simulate 3.0.0, whose XML ends after the events. It saves its input as the word "failed".
const simulateOfVersion3 = `#!/bin/sh
node() { echo "<$1><nodes><node name=\"n1\" online=\"$2\"/></nodes></$1>"; }
echo '<pacemaker-result>'
case "$*" in
*--node-fail=n1*)
	for last; do :; done
	echo failed >"$last"
	node cluster_status true
	echo '<modifications/><modify_node action="Failing" node="n1"/>'
	;;
*)
	cp "$4" "$6"
	node cluster_status false
	echo '<transition><rsc_action resource="container-one" op="start" node="n2"/></transition>'
	node revised_cluster_status false
	;;
esac
echo '<status code="0" message="OK"/></pacemaker-result>'
`

func TestSimulationOfAnEventWithPacemaker3(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "crm_simulate"), []byte(simulateOfVersion3), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":/usr/bin:/bin")
	c, err := NewCopy(dir, []byte("well"))
	if err != nil {
		t.Fatal(err)
	}
	got, err := c.Simulate(t.Context(), Events{Fails: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	if !got.Before.Nodes[0].Online || got.After.Nodes[0].Online || len(got.Actions) != 1 {
		t.Errorf("the transition is %+v", got)
	}
	if cib, err := c.Read(); err != nil || string(cib) != "failed\n" {
		t.Errorf("the copy contains %q: %v", cib, err)
	}
}
