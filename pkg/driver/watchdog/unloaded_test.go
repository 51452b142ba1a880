package watchdog

import (
	"testing"
	"testing/fstest"
)

func TestUnloadedDriver(t *testing.T) {
	root := fstest.MapFS{
		"lib/modules/6.8/modules.dep": {Data: []byte("kernel/drivers/net/e1000.ko.zst:\nkernel/drivers/watchdog/hpwdt.ko.zst:\n" +
			"kernel/drivers/watchdog/sp5100_tco.ko.zst:\n")},
		"lib/modules/6.8/modules.alias": {Data: []byte("# Aliases\nalias pci:v00008086d0000100Esv*sd*bc*sc*i* e1000\n" +
			"alias pci:v0000103Cd00003306sv*sd*bc*sc*i* hpwdt\nalias pci:v00001022d0000790Bsv*sd*bc*sc*i* sp5100_tco\n")},
		"sys/bus/pci/devices/0000:00:03.0/modalias": {Data: []byte("pci:v00008086d0000100Esv00001AF4sd00001100bc02sc00i00\n")},
		"sys/bus/pci/devices/0000:00:14.0/modalias": {Data: []byte("pci:v00001022d0000790Bsv00001022sd0000790Bbc0Csc05i00\n")},
	}
	if got := UnloadedDriver(root, "6.8"); got != "sp5100_tco" {
		t.Errorf("got %q", got)
	}
	root["sys/module/sp5100_tco/refcnt"] = &fstest.MapFile{}
	if got := UnloadedDriver(root, "6.8") + UnloadedDriver(root, "6.1"); got != "" {
		t.Errorf("got %q for a driver that is loaded, or a kernel without modules", got)
	}
}
