package libvirt

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestInspectionScriptsRunInAShell(t *testing.T) {
	dir := t.TempDir()
	for name, output := range map[string]string{
		"virsh": "<domain id='3'>\n<name>one-7</name><devices/></domain>\n\n<domain><name>other</name></domain>",
		"ip": "1: lo: <LOOPBACK> mtu 65536\n2: bond0.7@bond0: <UP> mtu 1500 master br0 state UP\n3: br0: <UP> mtu 1500\n" +
			"4: one-7-0: <UP> mtu 1500 master onebr1 state UP\n5: onebr1: <UP> mtu 1500",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\ncat <<'END'\n"+output+"\nEND\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	host := Host{Run: Remote(func(ctx context.Context, script string) ([]byte, error) {
		return Here(ctx, "sh", "-c", "echo Welcome; "+script)
	})}

	domains, err := host.Dump(t.Context(), []int{7, 8})
	if err != nil || len(domains) != 1 || !strings.HasPrefix(domains[7], "<domain id='3'>") {
		t.Errorf("got the domains %v, %v", domains, err)
	}
	described, err := host.Describe(t.Context())
	if again, _ := host.Describe(t.Context()); described.Stamp == "" || again.Stamp != described.Stamp {
		t.Errorf("the stamps are %q and %q", described.Stamp, again.Stamp)
	}
	links := described.Links
	if want := (Links{All: []string{"lo", "bond0.7", "br0", "onebr1"}, Connected: []string{"br0"}}); err != nil || !reflect.DeepEqual(links, want) {
		t.Errorf("got the links %+v, %v, want %+v", links, err, want)
	}
	link, missing := filepath.Join(dir, "disk.0"), filepath.Join(dir, "it's $(missing)")
	if err := os.Symlink("/proc/version", link); err != nil {
		t.Fatal(err)
	}
	mounts, err := host.Mounts(t.Context(), []string{link, missing})
	if err != nil || mounts[link].Type != "proc" || mounts[link].Identity == "" || mounts[missing].Type != "" {
		t.Errorf("got the mounts %+v, %v", mounts, err)
	}
	for _, sequence := range []string{"9", "10"} {
		if err := os.WriteFile(filepath.Join(dir, "deployment."+sequence), []byte(sequence), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	deployments, err := host.Deployments(t.Context(), []string{missing, dir})
	if want := map[string]string{missing: "", dir: "10"}; err != nil || !reflect.DeepEqual(deployments, want) {
		t.Errorf("got the deployments %q, %v", deployments, err)
	}
	if addresses, err := host.Resolve(t.Context(), []string{"localhost"}); err != nil || !addresses["localhost"][0].IsLoopback() {
		t.Errorf("got the addresses %v, %v", addresses, err)
	}
}
