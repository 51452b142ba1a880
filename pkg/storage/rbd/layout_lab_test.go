//go:build cgo && lab

package rbd

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/cephsetup"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
)

// runSetup runs the script of `keepone ceph setup` as admin, with dir in place of /etc/ceph.
func runSetup(t *testing.T, dir string, uses []ceph.Use) storage.Ceph {
	t.Helper()
	script := cephsetup.Script{User: "keepone", Uses: uses, Tune: true, Settings: ceph.DefaultSettings()}.Text()
	file := filepath.Join(dir, "setup.sh")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(script, "/etc/ceph", dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if out, err := program.Run(ctx, "env", "CEPH_CONF="+filepath.Join(cluster.Dir, "ceph.conf"), "sh", file); err != nil {
		t.Fatalf("run the setup: %v: %s", err, out)
	}
	client := cluster.Client("keepone")
	client.Keyring = filepath.Join(dir, "ceph.client.keepone.keyring")
	if info, err := os.Stat(client.Keyring); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("keyring: %v, %v", info, err)
	}
	return client
}

func surveyed(t *testing.T, client storage.Ceph, volumes ...core.VolumeSpec) *ceph.Survey {
	t.Helper()
	c, err := Control(client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	found, err := c.Survey(storage.Survey{Volumes: volumes})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestSetup: the caps of `keepone ceph setup` are enough for a volume with data in another pool, and for
// `osd down`. They do not allow other changes of OSDs.
func TestSetup(t *testing.T) {
	newPool(t, "apart")
	volume := freshImage(t, "--size", "64M", "--data-pool", "apart")
	dir := t.TempDir()
	client := runSetup(t, dir, []ceph.Use{{Pool: cephtest.Pool}})
	found := surveyed(t, client, volume)
	if len(found.Access.Refused) != 1 || !strings.Contains(found.Access.Refused[0], "pool apart") {
		t.Errorf("without the data pool: %+v", found.Access)
	}
	runSetup(t, dir, found.Uses) // the key stays the same
	found = surveyed(t, client, volume)
	if missing := found.MissingCaps("keepone"); len(missing) > 0 {
		t.Errorf("missing: %v", missing)
	}
	if slow := found.SlowSettings([]core.NodeSpec{{Name: "n", Links: found.Layout.Monitors[0].At}}); len(slow) > 0 {
		t.Errorf("the settings of the script are not there: %v", slow)
	}
	c, err := Control(client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Check(volume); err != nil {
		t.Errorf("use the volume: %v", err)
	}
	lost := strings.TrimSpace(tool(t, "ceph", "osd", "create")) // an OSD that never runs
	defer tool(t, "ceph", "osd", "rm", lost)
	if _, err := c.command(map[string]any{"prefix": "osd down", "ids": []string{lost}, "definitely_dead": true}); err != nil {
		t.Errorf("mark an OSD down: %v", err)
	}
	for _, prefix := range []string{"osd out", "osd destroy", "osd set"} {
		if _, err := c.command(map[string]any{"prefix": prefix, "ids": []string{lost}, "id": 1, "key": "noout"}); !isRefusal(err) {
			t.Errorf("%s: %v", prefix, err)
		}
	}
}

// useOwnCluster replaces the shared cluster until the test finishes.
func useOwnCluster(t *testing.T) {
	t.Helper()
	dir, err := os.MkdirTemp("", "keepone-ceph-") // t.TempDir is too long for Ceph's sockets
	if err != nil {
		t.Fatal(err)
	}
	own, err := cephtest.Start(dir)
	if err != nil {
		t.Fatal(err)
	}
	shared := cluster
	cluster = own
	t.Cleanup(func() {
		cluster = shared
		if err := own.Stop(); err != nil {
			t.Error(err)
		}
	})
}

// awaitFirstSnapScrub waits for the last change that a new cluster makes to its OSD map by itself. About a second after
// its start, the OSD scrubs its purged snapshots, and the monitor records the time. Ceph 20 does not record it that early.
func awaitFirstSnapScrub(t *testing.T) {
	t.Helper()
	const timeout = time.Minute
	for began := time.Now(); time.Since(began) < timeout; time.Sleep(100 * time.Millisecond) {
		var dump struct {
			OSDs []struct {
				Scrubbed string `json:"last_purged_snaps_scrub"`
			} `json:"osd_xinfo"`
		}
		if err := json.Unmarshal([]byte(tool(t, "ceph", "osd", "dump", "--format", "json")), &dump); err != nil {
			t.Fatal(err)
		}
		if len(dump.OSDs) == 1 && dump.OSDs[0].Scrubbed != "0.000000" {
			return
		}
	}
	t.Logf("the OSD has not scrubbed its purged snapshots within %s", timeout)
}

// TestSurveyChangesNothing: also with a key that may change something.
func TestSurveyChangesNothing(t *testing.T) {
	// The OSD map of the shared cluster changes by itself: blocklist entries of earlier tests expire, and the monitor
	// blocklists the manager of TestCostsByManager 30 s after it was killed.
	useOwnCluster(t)
	volume := freshImage(t)
	awaitFirstSnapScrub(t)
	epoch := func() string {
		first, _, _ := strings.Cut(strings.TrimSpace(tool(t, "ceph", "osd", "dump")), "\n")
		return first
	}
	before := epoch()
	for user, marksDown := range map[string]bool{"ha": false, "admin": true} {
		found := surveyed(t, cluster.Client(user), volume)
		if found.Access.MarksDown != marksDown || len(found.Access.Refused) > 0 {
			t.Errorf("client.%s: %+v", user, found.Access)
		}
		if len(found.Layout.Monitors) != 1 || len(found.Layout.OSDs) == 0 || found.Layout.OSDs[0].Host == "" {
			t.Errorf("layout: %+v", found.Layout)
		}
		if !slices.ContainsFunc(found.Layout.Pools, func(p ceph.Pool) bool { return p.Name == cephtest.Pool && p.Copies == 1 }) {
			t.Errorf("pools: %+v", found.Layout.Pools)
		}
	}
	if after := epoch(); after != before {
		t.Errorf("the OSD map changed from %s to %s", before, after)
	}
}
