package setup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/pacemaker/cibxml"
)

const correctCommand = "`keepone pacemaker setup --correct | cibadmin --replace --scope resources --xml-pipe`"

// Correct returns the resources of a CIB as XML, in the order and with the names of today's setup, and describes what it has
// changed. pcs has no commands for these changes, and they restart nothing.
func Correct(cib []byte) (resources []byte, differences []string, err error) {
	tree, err := cibxml.Parse(cib)
	if err != nil {
		return nil, nil, err
	}
	section := tree.Section("resources")
	if putClonesFirst(tree, section) {
		differences = append(differences, "a group stands before the clones, so `pcs resource refresh` may restart its service. Run "+correctCommand)
	}
	var renamed []string
	for _, resource := range section.Children() {
		if id := resource.Value("id"); tree.IsOurs(id) && renameMetaAttributes(resource) {
			renamed = append(renamed, id)
		}
	}
	if len(renamed) > 0 {
		differences = append(differences, fmt.Sprintf("the options of %s are in a set with which `pcs resource enable` may have no effect. Run %s",
			strings.Join(renamed, ", "), correctCommand))
	}
	resources, err = section.Text()
	return resources, differences, err
}

// putClonesFirst moves keepone's clones to the front if one of them follows one of keepone's groups. See Resources.
func putClonesFirst(cib, section *cibxml.Element) bool {
	var clones, others []*cibxml.Element
	hasSeenGroup, isLate := false, false
	for _, resource := range section.Children() {
		isOurs := cib.IsOurs(resource.Value("id"))
		if isOurs && resource.Name() == "clone" {
			clones = append(clones, resource)
			isLate = isLate || hasSeenGroup
			continue
		}
		others = append(others, resource)
		hasSeenGroup = hasSeenGroup || (isOurs && resource.Name() == "group")
	}
	if isLate {
		section.Add(slices.Concat(clones, others)...)
	}
	return isLate
}

// renameMetaAttributes gives the set of an older setup its usual name, and merges it with a set that has that name already.
func renameMetaAttributes(resource *cibxml.Element) bool {
	id := resource.Value("id")
	usualID := metaAttributes(id)[0].ID
	old := resource.ByID("meta_attributes", id+"-meta")
	if old == nil {
		return false
	}
	if second := resource.ByID("meta_attributes", usualID); second != nil {
		old.Add(second.Children()...)
		resource.Remove(second)
	}
	old.Set("id", usualID)
	return true
}
