package scheduler

import (
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
)

func TestFenceDevicesAsPacemakerSelectsThem(t *testing.T) {
	const configuration = `<cib><configuration>
<nodes><node uname="n3"><instance_attributes><nvpair name="rack" value="1"/></instance_attributes></node></nodes>
<resources>
<primitive id="pdu" class="stonith"><instance_attributes>%s</instance_attributes></primitive>
<primitive id="disabled" class="stonith"/>
</resources><fencing-topology>%s</fencing-topology></configuration></cib>`
	pair := func(name, value string) string {
		return fmt.Sprintf(`<nvpair name="pcmk_host_%s" value="%s"/>`, name, value)
	}
	const forPattern = `<fencing-level target-pattern="n.*" index="1" devices="disabled"/>`
	status := crm.Status{
		Nodes: []crm.Node{{Name: "n1", Host: "n1", Online: true}},
		Resources: []crm.Resource{
			{ID: "pdu", Role: "Started", Managed: true, Nodes: []string{"n1"}},
			{ID: "disabled", Role: "Stopped", TargetRole: "Stopped", Managed: true},
		},
	}
	for name, c := range map[string]struct {
		parameters, levels string
		want               bool
	}{
		"the device is asked":         {want: true},
		"the map lacks the node":      {parameters: pair("map", "n1:1;n2:2,3")},
		"the map only has the ports":  {parameters: pair("map", "n1:1") + pair("check", "dynamic-list"), want: true},
		"only the map has the node":   {parameters: pair("list", "n1") + pair("map", "n3:3"), want: true},
		"the list is in upper case":   {parameters: pair("list", "N3"), want: true},
		"a level for a pattern":       {levels: forPattern},
		"a name precedes a pattern":   {levels: forPattern + `<fencing-level target="N3" index="1" devices="pdu"/>`, want: true},
		"a level for its attribute":   {levels: `<fencing-level target-attribute="rack" target-value="1" index="1" devices="disabled"/>`},
		"a level for another's value": {levels: `<fencing-level target-attribute="rack" target-value="2" index="1" devices="disabled"/>`, want: true},
	} {
		cib, err := cibxml.Parse(fmt.Appendf(nil, configuration, c.parameters, c.levels))
		if err != nil {
			t.Fatal(err)
		}
		if got := (outcome{cib: cib, after: status}).canFence("n3"); got != c.want {
			t.Errorf("%s: canFence is %t", name, got)
		}
	}
}
