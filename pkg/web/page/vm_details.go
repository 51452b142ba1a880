package page

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// vmDetails is the panel about one VM. It shows the same as `keepone vm show`.
type vmDetails struct {
	ID     int
	Name   string
	Facts  []opennebula.Fact
	Offers []offer
}

// key identifies a VM among those of all front-ends.
func (m *vm) key() string { return fmt.Sprint(m.Service, " ", m.ID) }

// SelectedVM returns the details of the VM that the visitor has selected, or nil.
func (v View) SelectedVM() *vmDetails {
	if v.Query.VM == "" || v.state == nil {
		return nil
	}
	all := v.index().all
	at := slices.IndexFunc(all, func(m *vm) bool { return m.key() == v.Query.VM })
	if at < 0 {
		return nil
	}
	m := all[at]
	report := opennebula.NewVMReport(v.state, opennebula.Instant{At: v.at, Wall: v.Now}, *m.VMProtection)
	details := &vmDetails{ID: m.ID, Name: m.Name, Facts: report.Facts()}
	if m.isOutdated && !report.IsDown { // an old prediction is worthless
		details.Facts = []opennebula.Fact{{Name: "Now", Text: "not known, because OpenNebula's reading is out of date"}}
	}
	if !v.mayAct() {
		return details
	}
	isOffOnDeadHost := !m.isUp() && m.machine != "" && v.isOff(m.machine)
	if report.NeedsRequest || report.Suspicion != "" || isOffOnDeadHost {
		details.Offers = append(details.Offers, offer{StartVM, m.Service, "", "Start it", strconv.Itoa(m.ID)})
	}
	if report.Home != "" {
		details.Offers = append(details.Offers, offer{ReturnVMs, m.Service, report.Home, "Migrate the VMs of " + report.Home + " back", report.Home})
	}
	return details
}

// vmCommandOffers returns the button for a command of a card that starts VMs.
func (v View) vmCommandOffers(command string) []offer {
	ids, isStart := strings.CutPrefix(command, "keepone vm start ")
	if _, err := ParseVMs(ids); !isStart || err != nil || !v.mayAct() {
		return nil
	}
	return []offer{{Kind: StartVM, Text: "Start VM " + ids, About: ids}}
}

// ParseVMs returns the IDs in Action.ID.
func ParseVMs(text string) ([]int, error) {
	var ids []int
	for word := range strings.SplitSeq(text, " ") {
		id, err := strconv.Atoi(word)
		if err != nil {
			return nil, errors.New("there is no such VM: reload the page")
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// hostChoices returns the hosts on which VMs can be started.
func (v View) hostChoices() []choice {
	list := []choice{{"", "the best host"}}
	hosts := v.index().hosts
	for _, name := range slices.SortedFunc(maps.Keys(hosts), terminal.CompareNames) {
		if !hosts[name].Lost {
			list = append(list, choice{hosts[name].Name, name})
		}
	}
	return list
}
