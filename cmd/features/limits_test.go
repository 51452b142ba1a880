package features

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// limit is one row of docs/reference/limits.md.
type limit struct {
	what     string
	constant string // the folder below pkg, and the name of the constant that enforces the limit
	format   func(int64) string
	beyond   string
}

// limits contains the tables of that page, by their markers.
var limits = map[string][]limit{
	"cluster": {
		{"Nodes", "config.maxNodes", asCount, "The document is refused"},
		{"Standalone hosts", "config.maxHosts", asCount, "The document is refused"},
		{"Services", "config.maxServices", asCount, "The document is refused"},
		{"Fence devices of one machine", "config.maxDevices", asCount, "The document is refused"},
		{"Probes of one service", "config.maxProbes", asCount, "The document is refused"},
		{"Shares of one service", "config.maxShares", asCount, "The document is refused"},
		{"Addresses of one service", "config.maxAddresses", asCount, "The document is refused"},
		{"UPSes", "config.maxUPSes", asCount, "The document is refused"},
		{"Notification targets", "config.maxTargets", asCount, "The document is refused"},
		{"Snapshots of one schedule", "config.maxSnapshots", asCount, "The document is refused"},
		{"Names of pools, namespaces, images and users", "config.maxName", asSize, "The document is refused"},
		{"Other strings, except secrets and commands", "config.maxValue", asSize, "The document is refused"},
		{"Password of a BMC", "config.maxBMCPassword", asSize, "The document is refused"},
		{"A duration", "config.maxDuration", asDuration, "The document is refused"},
		{"Keys, tables and list elements", "config.maxItems", asCount, "The document is refused"},
		{"The document with its parsed settings", "config.maxStored", asSize, "The document is refused"},
	},
	"commands": {
		{"Maintenance mode", "core.MaxMaintenance", asDuration, "The command is refused. Repeat it to extend the mode"},
		{"A mute", "admin/requests.longestMute", asDuration, "The command is refused"},
		{"The command of a roll", "roll.maxCommand", asSize, "The roll is refused. Use a script"},
		{"VMs in one `keepone vm start`", "opennebula/vmpower.maxRequestedVMs", asCount, "The command is refused"},
		{"Networks of a container, with the service's own", "driver/lxc/lxcspec.MaxLinks", asCount, "The container does not start"},
		{"Lines of all consoles of a node in 30 s", "base/journal.consoleLines", asCount, "A line counts those that were dropped"},
	},
	"vms": {
		{"VMs in OpenNebula", "driver/oned.maxObjects", asCount, "keepone can't read the cloud, and restarts no VM"},
		{"One response of `oned`", "driver/oned.maxAnswer", asSize, "The same. That is enough for about 800 hosts"},
		{"Depth of its XML", "base/xmlrpc.MaxDepth", asCount, "The response is refused"},
		{"Elements of one object in it", "base/xmlrpc.MaxElements", asCount, "The response is refused"},
		{"`SCHED_REQUIREMENTS` of a VM", "driver/oned.maxRequirement", asSize, "The VM waits for its own host"},
		{"Kinds of trial starts", "opennebula/trial.MaxKinds", asCount, "The rarest kinds are not tried"},
		{"A kernel, an initrd or a VM's UEFI variables", "opennebula/vmfiles/store.maxFile", asSize, "The file gets no copy"},
		{"The state of a TPM", "opennebula/vmfiles/store.maxTPM", asSize, "The state gets no copy"},
		{"Unconfirmed VMs that are listed after a rollback", "opennebula.MaxUnconfirmed", asCount, "All VMs with higher IDs count as unconfirmed"},
	},
	"volumes": {
		{"Snapshots of an image at which the status warns", "storage/ceph.ManySnapshots", asCount, "keepone still takes snapshots"},
		{"Snapshots of an image", "storage/ceph.MostSnapshots", asCount, "keepone takes no more"},
		{"The cluster document in a backup", "volume/backup.MaxDocument", asSize, "The document is left out, and the backup says so"},
	},
	"history": {
		{"Events", "core.MaxEvents", asCount, "The oldest ones stay only in the nodes' logs"},
		{"Events that wait for a notification target", "core.maxUnread", asCount, "The oldest ones are dropped, and the next message says how many"},
		{"Incidents", "notify.maxStoredIncidents", asCount, "The most harmless ones are removed, and the list says so"},
		{"Size of all incidents", "notify.maxStoredBytes", asSize, "The oldest ones lose their details first"},
		{"VMs that an old incident names", "notify.maxStoredVMs", asCount, "The others are counted"},
	},
	"web": {
		{"Valid tokens", "web.maxWebTokens", asCount, "A new token is refused"},
		{"Stored logouts of one token", "web.maxEnded", asCount, "Its older sessions end too"},
		{"Connections to the page", "web/server.maxConnections", asCount, "Further ones are refused"},
		{"Those from one address", "web/server.maxConnectionsFrom", asCount, "Further ones are refused"},
		{"Concurrent requests", "web/server.maxRequests", asCount, "Further ones are refused"},
		{"Those from one address", "web/server.maxRequestsFrom", asCount, "Further ones are refused"},
		{"Pages that update themselves", "web/server.maxStreams", asCount, "Others need a reload"},
		{"Those from one address", "web/server.maxStreamsFrom", asCount, "Others need a reload"},
		{"Failed logins in a minute", "web/server.maxFailed", asCount, "Logins are refused. Existing sessions are not affected"},
		{"Those from one address", "web/server.maxFailedFrom", asCount, "Logins from there are refused"},
		{"Actions in progress", "web/server.maxActions", asCount, "Further ones are refused"},
		{"Connections to the metrics", "status/metrics.maxConnections", asCount, "Further ones are refused"},
		{"Those from one address", "status/metrics.maxConnectionsFrom", asCount, "Further ones are refused"},
	},
}

func asCount(n int64) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", asCount(n/1000), n%1000)
}

func asSize(bytes int64) string {
	switch {
	case bytes%(1<<20) == 0:
		return asCount(bytes>>20) + " MiB"
	case bytes%(1<<10) == 0:
		return asCount(bytes>>10) + " KiB"
	}
	return asCount(bytes) + " bytes"
}

func asDuration(nanoseconds int64) string {
	hours := nanoseconds / int64(time.Hour)
	if hours > 24 {
		return asCount(hours/24) + " days"
	}
	return asCount(hours) + " hours"
}

func TestLimitsPage(t *testing.T) {
	for name, table := range limits {
		rows := []string{"| What | Limit | Beyond it |", "|---|---|---|"}
		for _, l := range table {
			rows = append(rows, fmt.Sprintf("| %s | %s | %s |", l.what, l.format(valueOfConstant(t, l.constant)), l.beyond))
		}
		checkTable(t, "limits.md", name, rows)
	}
}

// valueOfConstant reads a constant from the source, because most are not exported.
func valueOfConstant(t *testing.T, qualified string) int64 {
	t.Helper()
	folder, name, _ := strings.Cut(qualified, ".")
	paths, err := filepath.Glob("../../pkg/" + folder + "/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if spec, isValue := node.(*ast.ValueSpec); isValue && spec.Names[0].Name == name {
				return evaluate(t, spec.Values[0])
			}
		}
	}
	t.Fatalf("pkg/%s has no constant %s", folder, name)
	return 0
}

// evaluate returns the value of a product or a shift of numbers and time.Hour.
func evaluate(t *testing.T, expression ast.Expr) int64 {
	t.Helper()
	switch e := expression.(type) {
	case *ast.BasicLit:
		value, _ := constant.Int64Val(constant.MakeFromLiteral(e.Value, e.Kind, 0))
		return value
	case *ast.SelectorExpr:
		if e.Sel.Name == "Hour" {
			return int64(time.Hour)
		}
	case *ast.BinaryExpr:
		if e.Op == token.MUL {
			return evaluate(t, e.X) * evaluate(t, e.Y)
		}
		if e.Op == token.SHL {
			return evaluate(t, e.X) << evaluate(t, e.Y)
		}
	}
	t.Fatalf("a limit contains an expression of the type %T, which this test can't evaluate", expression)
	return 0
}
