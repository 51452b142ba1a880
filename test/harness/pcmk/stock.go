package pcmk

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

const (
	StockAgent     = "/usr/lib/ocf/resource.d/lab/rbd"
	StockDirectory = "/var/lib/lxc/" + harness.Service
	StockGroup     = "g-" + harness.Service
)

// StockGroupOf returns the group for a resource that provides a device.
func StockGroupOf(volume, device string) string {
	files := Primitive("files", "heartbeat", "Filesystem", map[string]string{"device": device, "directory": StockDirectory, "fstype": "ext4"})
	container := Primitive(harness.Service, "heartbeat", "lxc", map[string]string{"container": harness.Service, "config": StockDirectory + "/config"})
	// It stays where it is when a node comes back.
	stickiness := lab.NVPair(StockGroup+"-stickiness", "resource-stickiness", "100")
	return fmt.Sprintf("<group id=%[1]q><meta_attributes id=\"%[1]s-meta\">%[2]s</meta_attributes>%[3]s</group>\n",
		StockGroup, stickiness, volume+files+container)
}

// Primitive returns one resource with the usual operations for its kind.
func Primitive(id, provider, kind string, params map[string]string) string {
	var text strings.Builder
	fmt.Fprintf(&text, "<primitive id=%[1]q class=\"ocf\" provider=%[2]q type=%[3]q>\n<instance_attributes id=\"%[1]s-params\">", id, provider, kind)
	for name, value := range params {
		text.WriteString(lab.NVPair(id+"-"+name, name, value))
	}
	text.WriteString("</instance_attributes>\n<operations>")
	for _, op := range [][3]string{{"start", "0", "60s"}, {"stop", "0", "60s"}, {"monitor", "10s", "40s"}} {
		fmt.Fprintf(&text, "<op id=\"%s-%s\" name=%q interval=%q timeout=%q/>", id, op[0], op[0], op[1], op[2])
	}
	text.WriteString("</operations>\n</primitive>\n")
	return text.String()
}
