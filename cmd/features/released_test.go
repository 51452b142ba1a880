package features

import (
	"reflect"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/install/assess"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/test/released"
)

// outputs contains the type that each command prints with -o json.
var outputs = map[string]any{
	"status": status.Status{}, "history": report.History{}, "doctor": report.DoctorReport{}, "fence list": report.Fences{}, "fence check": status.FenceCheck{},
	"what-if": report.WhatIf{}, "status without a daemon": report.LocalStatus{},
	"volume backup list": volume.BackupList{}, "volume snapshot list": volume.SnapshotList{}, "web token list": web.TokenList{},
	"notify list": notify.Targets{}, "opennebula setup": opennebula.SetupChecks{}, "opennebula reconcile": opennebula.Repairs{},
	"explain": report.Explanation{}, "history --summary": availability.Summary{}, "power status": plan.PowerReport{},
	"roll status": plan.RollReport{}, "vm list": opennebula.VMList{}, "host list": opennebula.HostList{},
	"history --incidents": notify.IncidentList{}, "assess": assess.Report{},
	"vm show": opennebula.VMReport{}, "vm start": opennebula.VMResults{}, "vm return": opennebula.VMResults{},
}

// TestReleasedFields keeps the JSON fields of the released versions, with their types.
func TestReleasedFields(t *testing.T) {
	var lines []string
	for command, output := range outputs {
		lines = append(lines, fieldLines(command, reflect.TypeOf(output))...)
	}
	for _, f := range Views {
		for path, members := range map[string][]status.Member{"status.": f.Fields, "status.services[].": f.ServiceFields, "what-if.": f.WhatIfFields} {
			for _, m := range members {
				name, of := m.Member()
				lines = append(lines, fieldLines(path+name, of)...)
			}
		}
	}
	released.Want(t, "testdata/released.txt", lines)
}

// fieldLines lists the JSON fields of a type: "status.nodes[].links[].silent_s number".
func fieldLines(path string, of reflect.Type) []string {
	switch of.Kind() {
	case reflect.Pointer:
		return fieldLines(path, of.Elem())
	case reflect.Slice, reflect.Array:
		return fieldLines(path+"[]", of.Elem())
	case reflect.Map:
		return fieldLines(path+"{}", of.Elem())
	case reflect.Struct:
		if _, text := of.MethodByName("MarshalText"); text || of.NumField() == 0 {
			return []string{path + " string"}
		}
		var lines []string
		for i := range of.NumField() {
			field := of.Field(i)
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if !field.IsExported() || name == "-" {
				continue
			}
			if name == "" {
				name = field.Name
			}
			lines = append(lines, fieldLines(path+"."+name, field.Type)...)
		}
		return lines
	case reflect.String:
		return []string{path + " string"}
	case reflect.Bool:
		return []string{path + " boolean"}
	default:
		return []string{path + " number"}
	}
}
