package config

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// onPlainLUN declines the backups of a volume that could have no schedule.
const onPlainLUN = `cluster = "c"
[[node]]
name = "a"
links = ["10.0.0.1"]
[[service]]
name = "one"
[service.volume]
lun = "/dev/disk/by-id/wwn-0x6001405aaaaaaaaaaaaaaaaaaaaaaaaa"
[service.network]
bridge = "br0"
addresses = ["10.0.0.10/24"]
[service.backup]
to = "none"
`

func TestDeclineBackups(t *testing.T) {
	spec, err := Parse(onPlainLUN, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := spec.Services[0].Backup; got != (core.BackupSpec{Declined: true}) {
		t.Errorf("got %+v", got)
	}
	if level := core.LevelOf(core.Configure{Spec: spec}); level != core.LevelSafeDefaults {
		t.Errorf("the document needs level %d", level)
	}
	if shown := EffectiveDocument(spec); !strings.Contains(shown, "[service.backup]\nto = \"none\"\n[") {
		t.Errorf("the effective document is:\n%s", shown)
	}
	if _, err := Parse(onPlainLUN+"keep = 3\n", Options{}); err == nil || !strings.Contains(err.Error(), "service.backup.keep has no effect") {
		t.Errorf("a schedule without a destination: %v", err)
	}
}
