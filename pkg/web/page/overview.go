package page

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// glance is one fact in the row below the statement.
type glance struct {
	Name    string
	Section string // ID of the section with the details, or empty
	Value   label
	Text    string
	Link    link
}

type link struct{ Text, URL string }

// Overview returns the parts of the cloud, each with its state in a few words.
func (v View) Overview() []glance {
	if v.Status.Cluster == "" {
		return nil
	}
	all := []glance{v.servicesGlance(), v.vmsGlance(), v.cephGlance(), v.powerGlance(), v.backupGlance()}
	return slices.DeleteFunc(all, func(g glance) bool { return g.Name == "" })
}

func (v View) servicesGlance() glance {
	services := v.Status.Services
	if len(services) == 0 {
		return glance{}
	}
	if len(services) == 1 {
		r := v.serviceRow(services[0])
		return glance{Name: "Front-end", Section: "services", Value: label{r.State, r.Urgency}, Text: r.Text, Link: r.Link}
	}
	g := glance{Name: "Services", Section: "services", Value: label{Urgency: urgencyNone}}
	running := 0
	for _, s := range services {
		if s.Condition == status.ConditionRunning {
			running++
		} else {
			g.Value.Urgency = urgencySoon
		}
	}
	g.Value.Text = fmt.Sprintf("%d of %d run", running, len(services))
	return g
}

// openNebulaLink returns the link to OpenNebula's own web interface, if the service is a front-end.
func (v View) openNebulaLink(s status.Service) link {
	const text, fireEdgePort = "Open OpenNebula", "2616"
	frontEnds := 0
	for _, isFrontEnd := range v.FrontEnds {
		frontEnds += int(status.Number(isFrontEnd))
	}
	switch {
	case !v.FrontEnds[s.Name]:
	case v.OpenNebulaURL != "" && frontEnds == 1:
		return link{text, v.OpenNebulaURL}
	case len(s.Addresses) > 0:
		return link{text, "http://" + net.JoinHostPort(s.Addresses[0], fireEdgePort) + "/fireedge/sunstone"}
	}
	return link{}
}

func (v View) vmsGlance() glance {
	if !v.Cloud.IsExpected {
		return glance{}
	}
	g, vms := glance{Name: "VMs", Section: "vms"}, opennebula.SumOfVMs(v.Status)
	var parts []label
	for _, part := range []struct {
		count int
		label
	}{
		{vms.Down, label{"down", urgencyNow}},
		{vms.MayBeDown, label{"may be down", urgencyNow}},
		{vms.ShutDown, label{"shut down", urgencyWait}},
		{vms.Running, label{"running", urgencyNone}},
		{vms.NotKnown, label{Text: "not known"}},
	} {
		if part.count > 0 {
			parts = append(parts, label{fmt.Sprint(part.count, " ", part.Text), part.Urgency})
		}
	}
	switch {
	case len(parts) > 0:
		g.Value = parts[0]
	case v.index().isCurrent && v.index().active == 0:
		return glance{Name: g.Name, Section: g.Section, Value: label{"0 running", urgencyNone}}
	default:
		return glance{Name: g.Name, Section: g.Section, Value: label{Text: "not known now"}}
	}
	var details []string
	for _, part := range parts[1:] {
		details = append(details, part.Text)
	}
	if protection, isKnown := opennebula.SumOfProtection(v.Status); isKnown && vms.MissedText() == "" {
		details = append(details, fmt.Sprintf("%d protected", min(protection.Protected, vms.Running)))
	}
	g.Text = strings.Join(details, ", ")
	return g
}

var healthLabels = map[string]label{"HEALTH_OK": {"healthy", urgencyNone}, "HEALTH_WARN": {"warning", urgencySoon}, "HEALTH_ERR": {"error", urgencyNow}}

func (v View) cephGlance() glance {
	const mostChecks, outdated = 2, time.Minute
	health := v.Ceph
	switch {
	case health == nil:
		return glance{}
	case health.At.IsZero() || v.Now.Sub(health.At) > outdated:
		return glance{Name: "Ceph", Value: label{Text: "not known yet"}}
	case health.Problem != "":
		return glance{Name: "Ceph", Value: label{"no response", urgencySoon}, Text: health.Problem}
	}
	g := glance{Name: "Ceph", Value: healthLabels[health.Status], Text: strings.Join(health.Checks[:min(len(health.Checks), mostChecks)], "; ")}
	g.Value.Text = cmp.Or(g.Value.Text, health.Status, "not known")
	if more := len(health.Checks) - mostChecks; more > 0 {
		g.Text += fmt.Sprintf("; and %d more", more)
	}
	return g
}

// powerGlance returns the state of the UPS that is worst off.
func (v View) powerGlance() glance {
	status := plan.PowerOf.Of(v.Status.Extra)
	if status == nil || v.PowerSpec == nil {
		return glance{}
	}
	g := glance{Name: "Power", Section: "power", Value: label{Text: "not known yet"}}
	for i, u := range status.UPSes {
		if state := v.ups(u).State; i == 0 || state.Urgency.isWorseThan(g.Value.Urgency) {
			g.Value, g.Text = state, u.Reserve()
		}
	}
	return g
}

// backupGlance returns the age of the oldest of the services' newest backups.
func (v View) backupGlance() glance {
	if len(v.Status.Services) == 0 {
		return glance{}
	}
	g := glance{Name: "Backup", Section: "backups", Value: label{Text: "none"}}
	oldest := -1.0
	for _, s := range v.Status.Services {
		switch b := volume.BackupOf.Of(s.Extra); {
		case b == nil:
		case b.Failure != "":
			return glance{Name: g.Name, Section: g.Section, Value: label{"failed", urgencySoon}}
		case b.Late:
			return glance{Name: g.Name, Section: g.Section, Value: label{"late", urgencySoon}}
		case b.Time != "" && b.Age > oldest:
			oldest = b.Age
			g.Value = label{terminal.Duration(b.Age) + " old", urgencyNone}
		}
	}
	if len(v.Status.Services) == 1 && oldest >= 0 {
		g.Text = "Restore drill: " + v.restoreDrillField(v.Status.Services[0].Name).Text
	}
	return g
}
