//go:build lab

package scheduler_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker/scheduler"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

var nodes = []string{"n1", "n2", "n3"}

// cluster is the recommended setup in a file, with the service one running on n1. Pacemaker's real tools work on it.
type cluster struct {
	t     *testing.T
	spec  core.Spec
	style setup.Style
	file  string
}

// inEachStyle runs a test on a new cluster of each style.
func inEachStyle(t *testing.T, name string, test func(*testing.T, cluster)) {
	if _, err := exec.LookPath("crm_simulate"); err != nil {
		t.Skip("crm_simulate is not installed: apt-get install pacemaker-cli-utils")
	}
	for _, style := range []setup.Style{setup.StyleOne, setup.StylePromotable} {
		t.Run(name+"/"+string(style), func(t *testing.T) { test(t, newCluster(t, style)) })
	}
}

func newCluster(t *testing.T, style setup.Style) cluster {
	c := cluster{t: t, style: style, file: filepath.Join(t.TempDir(), "cib.xml")}
	c.spec.Services = []core.ServiceSpec{{
		Name: "one", Volume: core.VolumeSpec{FS: "ext4"}, StartLimit: time.Minute, StopLimit: time.Minute,
		Restart: core.RestartSpec{Failures: 3, Window: 10 * time.Minute},
	}}
	members, states := "", ""
	for i, name := range nodes {
		c.spec.Nodes = append(c.spec.Nodes, core.NodeSpec{Name: core.NodeName(name), BMC: &core.BMCSpec{}})
		fill := strings.NewReplacer("ID", name[1:], "NAME", name, "SCORE", []string{"1000", "100", "90"}[i])
		members += fill.Replace(`<node id="ID" uname="NAME"/>`)
		states += fill.Replace(`<node_state id="ID" uname="NAME" in_ccm="true" crmd="online" join="member" expected="member">
<transient_attributes id="ID"><instance_attributes id="status-ID"><nvpair id="status-ID-keepone-one" name="keepone-one" value="SCORE"/>
<nvpair id="status-ID-master" name="master-rbd-one" value="SCORE"/></instance_attributes></transient_attributes></node_state>`)
	}
	cib := setup.New(c.spec, setup.Options{Style: style, Run: release.DefaultRunDir, Volumes: "/volumes"}).XML()
	cib = strings.NewReplacer("<nodes/>", "<nodes>"+members+"</nodes>", "<status/>", "<status>"+states+"</status>", "<cib ", `<cib have-quorum="1" dc-uuid="1" `).Replace(cib)
	if err := os.WriteFile(c.file, []byte(cib), 0o600); err != nil {
		t.Fatal(err)
	}
	c.run("crm_resource --resource $movable $role --move --node n1; settle; crm_resource --resource $movable $role --clear")
	return c
}

// run runs a shell script on the file. $movable and $top are the resources that an operator moves and stops, and settle lets
// Pacemaker act.
func (c cluster) run(script string) {
	c.t.Helper()
	variables := "movable=container-one top=container-one role=\n"
	if c.style == setup.StylePromotable {
		variables = "movable=rbd-one-clone top=group-one role=--promoted\n"
	}
	const functions = `settle() { crm_simulate --in-place --xml-file "$CIB_file"; }
pcs() { command pcs -f "$CIB_file" "$@"; }
constrain() { cibadmin --create --scope constraints --xml-text "$1"; }
option() { crm_resource --resource "$1" --meta --set-parameter "$2" --parameter-value "$3"; }
`
	cmd := exec.CommandContext(c.t.Context(), "sh", "-ec", variables+functions+script)
	cmd.Env = append(os.Environ(), "CIB_file="+c.file)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// follow runs the commands of a remedy.
func (c cluster) follow(remedy string) {
	c.t.Helper()
	for i, part := range strings.Split(remedy, "`") {
		if isCommand := i%2 == 1; isCommand {
			c.run(part)
		}
	}
}

func (c cluster) open() scheduler.Cluster {
	c.t.Helper()
	cib, err := os.ReadFile(c.file)
	if err != nil {
		c.t.Fatal(err)
	}
	opened, err := scheduler.Scheduler{Dir: c.t.TempDir()}.Open(cib, c.spec)
	if err != nil {
		c.t.Fatal(err)
	}
	return opened
}

func (c cluster) movable() crm.Role {
	if c.style == setup.StylePromotable {
		return crm.Role{Resource: "rbd-one-clone", Promoted: true}
	}
	return crm.Role{Resource: "container-one"}
}

// votesOf returns the quorum of a cluster of three in which corosync runs on some nodes.
func votesOf(names ...string) corosync.Quorum {
	q := corosync.Quorum{Quorate: len(names) >= 2, Expected: 3, Total: len(names), Needed: 2}
	for _, name := range names {
		q.Members = append(q.Members, corosync.Member{Name: name, Votes: 1})
	}
	return q
}
