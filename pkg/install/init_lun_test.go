package install

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/config"
)

func TestInitOffersALUN(t *testing.T) {
	const wwn = "6001405a1b2c3d4e"
	dir := t.TempDir()
	disk := dir + "/session1/sdb"
	if err := errors.Join(os.MkdirAll(disk+"/device", 0o700), os.Mkdir(dir+"/block", 0o700), os.Symlink(disk, dir+"/block/sdb"),
		os.WriteFile(disk+"/device/wwid", []byte("naa."+wwn), 0o600), os.WriteFile(disk+"/size", []byte("2097152"), 0o600)); err != nil {
		t.Fatal(err)
	}
	run := func(f *firstNode) error {
		f.sys, f.node.Ceph.Conf, f.a.Given["bridge"] = dir, filepath.Join(dir, "ceph.conf"), "no-such-bridge"
		return f.run(t.Context())
	}
	screen, err := answerQuestions(t, dir, run, map[string]string{
		"LUN of the front-end": "/dev/disk/by-id/wwn-0x" + wwn, "thin volume": "", "Address of the front-end": "10.3.0.50/24", "Type yes": "yes",
	})
	if err != nil || !strings.Contains(screen, wwn+"  1") || strings.Contains(screen, "Connect Ceph") {
		t.Fatalf("%v\n%s", err, screen)
	}
	text, _ := os.ReadFile(filepath.Join(dir, "cluster.toml")) // an empty one is refused
	if spec, err := config.Parse(string(text), config.Options{UserInput: true}); err != nil || spec.Services[0].Volume.WWN() != wwn || !spec.Services[0].Volume.Thin {
		t.Errorf("%s\n%v", text, err)
	}
}
