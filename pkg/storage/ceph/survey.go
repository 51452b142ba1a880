package ceph

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Survey is what one node found out about Ceph with its key.
type Survey struct {
	Layout Layout
	Uses   []Use
	// Unopened lists the images that the key may not open. Only the pool of the cluster document is
	// known for them.
	Unopened []string `json:",omitempty"`
	Access   Access   // of the key
}

// Access is what the key may do beside 'profile rbd'.
type Access struct {
	MarksDown      bool     // may run `osd down`
	FixesBlocklist bool     // may remove an entry from the blocklist
	Refused        []string // why images or their pools can't be used
}

// MissingCaps lists what the key lacks.
func (s Survey) MissingCaps(user string) []string {
	var list []string
	for _, right := range Rights {
		if right.lacking != nil && right.lacking(s.Access) {
			list = append(list, fmt.Sprintf("client.%s lacks the mon cap '%s', which it needs to %s", user, right.Cap, right.Reason))
		}
	}
	return append(list, s.Access.Refused...)
}

// SlowSettings lists the recommended settings that Ceph does not have. A lower value than the
// recommended one is fine.
func (s Survey) SlowSettings(nodes []core.NodeSpec) []string {
	var list []string
	for _, setting := range s.Recommended(nodes) {
		if value := s.Layout.value(setting.Name); value > setting.Value {
			list = append(list, fmt.Sprintf("%s is %s, and %s is recommended",
				setting.Name, setting.Text(value), setting.Text(setting.Value)))
		}
	}
	return list
}

// Recommended returns the settings that suit the layout. There are none if Ceph does not run on the nodes.
func (s Survey) Recommended(nodes []core.NodeSpec) []Setting {
	if !s.Layout.UsesNodes(nodes) {
		return nil
	}
	return recommended(len(s.Layout.hosts()))
}

// DefaultSettings returns the settings that suit most layouts.
func DefaultSettings() []Setting { return recommended(0) }

func recommended(hosts int) []Setting {
	var list []Setting
	for _, setting := range settings {
		if !setting.TwoHosts || hosts == 2 {
			list = append(list, setting)
		}
	}
	return list
}
