package packaging

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// runScript runs a maintainer script with all its paths below root. It returns the commands that
// the script called, and its output.
func runScript(t *testing.T, root, name string, args ...string) (asked, said string, err error) {
	t.Helper()
	text, err := os.ReadFile("deb/keepone." + name)
	if err != nil {
		t.Fatal(err)
	}
	moved := strings.NewReplacer("@LEVEL@", strconv.Itoa(core.Level), "/etc/keepone", root+"/etc/keepone", "/var/lib/keepone", root+"/var/lib/keepone",
		"/run/", root+"/run/", "/sys/", root+"/sys/", "/proc/", root+"/proc/").Replace(string(text))
	writeFile(t, root, "run/systemd/system/x", "")
	_ = os.Remove(filepath.Join(root, "asked"))
	for _, program := range []string{"systemctl", "deb-systemd-invoke", "mountpoint", "umount", "find", "rm"} { // replaced, so that nothing on this machine changes
		writeFile(t, root, "bin/"+program, "#!/bin/sh\necho \"${0##*/} $*\" >>"+root+"/asked\n"+
			"if [ -e "+root+"/starts ]; then echo 'populated 1' >"+root+"/sys/fs/cgroup/keepone/one/cgroup.events; fi\n")
	}
	cmd := exec.Command("sh", append([]string{"-c", moved, name}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+root+"/bin:"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	lines, _ := os.ReadFile(filepath.Join(root, "asked"))
	return string(lines), string(out), err
}

func writeFile(t *testing.T, root, path, text string) {
	t.Helper()
	path = filepath.Join(root, path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// TestRemoveFromHolder: the package can't be removed from a node that holds a service, also if no
// process of the service runs.
func TestRemoveFromHolder(t *testing.T) {
	const idle = "populated 0\nfrozen 0\n"
	for name, c := range map[string]struct {
		files  map[string]string // below the root
		refuse bool
	}{
		"empty":             {nil, false},
		"was here":          {map[string]string{"sys/fs/cgroup/keepone/one/cgroup.events": idle, "sys/fs/cgroup/keepone/one/run/cgroup.events": idle}, false},
		"container":         {map[string]string{"sys/fs/cgroup/keepone.slice/keepone-one.scope/cgroup.events": "populated 1\n"}, true},
		"mapper":            {map[string]string{"sys/fs/cgroup/keepone/one/cgroup.events": "populated 1\n", "sys/fs/cgroup/keepone/one/run/cgroup.events": idle}, true},
		"volume":            {map[string]string{"proc/self/mountinfo": "61 27 251:0 / ROOT/var/lib/keepone/volumes/one rw - ext4 /dev/rbd0 rw\n"}, true},
		"device":            {map[string]string{"run/keepone/dev/one": ""}, true},
		"volumes' folder":   {map[string]string{"proc/self/mountinfo": "60 27 8:1 ROOT/var/lib/keepone/volumes ROOT/var/lib/keepone/volumes rw - ext4 /dev/sda1 rw\n"}, false},
		"started meanwhile": {map[string]string{"sys/fs/cgroup/keepone/one/cgroup.events": idle, "starts": ""}, true},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			writeFile(t, root, "proc/self/mountinfo", "")
			for path, text := range c.files {
				writeFile(t, root, path, strings.ReplaceAll(text, "ROOT", root))
			}
			want := "deb-systemd-invoke stop keeponed.service\ndeb-systemd-invoke stop keepone-guard.service\n"
			if _, late := c.files["starts"]; late {
				want = "deb-systemd-invoke stop keeponed.service\nsystemctl --system start keeponed.service\n"
			} else if c.refuse {
				want = ""
			}
			asked, said, err := runScript(t, root, "prerm", "remove")
			if (err != nil) != c.refuse || asked != want || strings.Contains(said, "runs a service") != c.refuse {
				t.Errorf("%v: %s\ncommands:\n%s", err, said, asked)
			}
		})
	}
}

// TestOtherDataDirectory: the scripts find the cluster's level in the data directory of the node
// file. A purge says that it keeps this directory.
func TestOtherDataDirectory(t *testing.T) {
	root := t.TempDir()
	elsewhere := filepath.Join(root, "srv")
	for level, older := range map[string]bool{strconv.Itoa(core.Level): false, strconv.Itoa(core.Level + 1): true} {
		writeFile(t, root, "srv/level", level+"\n")
		for name, at := range map[string]string{"": "var/lib/keepone/level", "data_dir = \"" + elsewhere + "\" # \"ours\"\n": "srv/level"} {
			writeFile(t, root, at, level+"\n")
			writeFile(t, root, "etc/keepone/node.toml", "name = \"a\"\n"+name)
			if _, said, err := runScript(t, root, "preinst", "upgrade", "1"); (err != nil) != older || strings.Contains(said, "has finalized") != older {
				t.Errorf("level %s in %s: %v: %s", level, at, err, said)
			}
			_ = os.Remove(filepath.Join(root, at))
		}
	}
	writeFile(t, root, "etc/keepone/node.toml", "data_dir = \""+elsewhere+"\"\n")
	if _, said, err := runScript(t, root, "postrm", "purge"); err != nil || !strings.Contains(said, "does not remove "+elsewhere) {
		t.Errorf("purge: %v: %s", err, said)
	}
}

// TestPackageInOldCluster: before any file is replaced, the package names both ways out of a cluster that is too old.
func TestPackageInOldCluster(t *testing.T) {
	previous, tooOld := strconv.Itoa(core.OldestLevel), strconv.Itoa(core.OldestLevel-1)
	for name, c := range map[string]struct {
		level, status     string
		refuses, explains bool
	}{
		"previous release":    {previous, `{"nodes": []}`, false, false},
		"too old":             {tooOld, `{"nodes": [{"maintenance": false}]}`, true, true},
		"in maintenance mode": {tooOld, "{\n \"maintenance\": {\n \"until\": \"\"}, \"nodes\": []}", false, false},
		"without a daemon":    {tooOld, "", false, true},
	} {
		root := t.TempDir()
		writeFile(t, root, "var/lib/keepone/level", c.level+"\n")
		writeFile(t, root, "bin/keepone", "#!/bin/sh\necho '"+c.status+"'\nexit 1\n")
		_, said, err := runScript(t, root, "preinst", "upgrade", "1")
		explains := strings.Contains(said, "install "+core.OldestVersion+" node by node") && strings.Contains(said, "keepone maintenance on")
		if (err != nil) != c.refuses || explains != c.explains {
			t.Errorf("%s: %v: %s", name, err, said)
		}
	}
}

// TestDefaultsFile: /etc/default/keepone is the one of the first release. dpkg asks each operator who
// has edited this file what to do if a new version changes it, and an unattended upgrade fails there.
func TestDefaultsFile(t *testing.T) {
	text, err := os.ReadFile("deb/default")
	if err != nil {
		t.Fatal(err)
	}
	if sum := sha256.Sum256(text); hex.EncodeToString(sum[:]) != "41209d092eee120e11f723c31b87640c3004406c5c273a3f140ed1d33cc2e4a6" {
		t.Errorf("it was changed:\n%s", text)
	}
}
