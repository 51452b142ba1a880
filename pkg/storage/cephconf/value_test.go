package cephconf

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func TestMonitorsAsCephReadsThem(t *testing.T) {
	if _, err := exec.LookPath("ceph-conf"); err != nil {
		t.Skip("ceph-common is not installed")
	}
	want := []string{"192.0.2.1", "mon-b", "fd00::1"}
	const all = "192.0.2.1,mon-b:6789,[v2:[fd00::1]:3300/0]"
	for name, text := range map[string]string{
		"continued lines":  "[global]\nmon host = 192.0.2.1, \\\n  mon-b, \\\n  fd00::1\n",
		"single quotes":    "[global]\nmon_host = '" + all + "'\n",
		"a comment":        "[global]\nmon_host = " + all + " ; 192.0.2.7\n",
		"an appended line": "[global]\nmon_host = 192.0.2.7\nmon_host = " + all + "\n",
		"another client":   "[global]\nmon_host = " + all + "\n[client.mirror]\nmon_host = 203.0.113.1\n",
		"its own section":  "[global]\nmon_host = 203.0.113.1\n[client.keepone]\nmon_host = " + all + "\n",
	} {
		conf := filepath.Join(t.TempDir(), "ceph.conf")
		if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := MonHosts(MonHost(t.Context(), conf, "keepone")); !slices.Equal(got, want) {
			t.Errorf("%s: got %q", name, got)
		}
	}
	if got := MonHost(t.Context(), "/no/ceph.conf", "keepone"); got != "" {
		t.Errorf("without a file: %q", got)
	}
}
