package config

import (
	"fmt"
	"testing"
)

func TestLUNWithoutWWN(t *testing.T) {
	const head = "cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[[service]]\nname = \"one\"\n" +
		"[service.network]\nbridge = \"br0\"\naddresses = [\"10.0.0.50/24\"]\n[[service.probe]]\nkind = \"tcp\"\nport = 22\n[service.volume]\n"
	const refused = ""
	for written, want := range map[string]string{
		"scsi-20123456789ABCDEF6c9ce90011223344": "scsi-20123456789abcdef6c9ce90011223344",
		"scsi-20123456789abcdef":                 "scsi-20123456789abcdef",
		"scsi-1IET_00010001":                     "scsi-1IET_00010001",
		"scsi-1IET_00010001-part1":               refused,
		"scsi-1IET/../sda":                       refused,
		"scsi-20123":                             refused,
		"scsi-36001405a1b2c3d4e":                 refused, // it has a WWN, and one LUN must have one name
	} {
		spec, err := Parse(head+fmt.Sprintf("lun = %q\n", "/dev/disk/by-id/"+written), Options{})
		if (err != nil) != (want == refused) {
			t.Errorf("%s: %v", written, err)
		}
		if err != nil {
			continue
		}
		if got := spec.Services[0].Volume.Name(); got != want {
			t.Errorf("%s is read as %s", written, got)
		}
		again, err := Parse(EffectiveDocument(spec), Options{})
		if err != nil || again.Services[0].Volume != spec.Services[0].Volume {
			t.Errorf("%s changes in the effective document: %v", written, err)
		}
	}
}
