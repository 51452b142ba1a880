package setup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// Differs lists how a live CIB differs from the setup, the worst differences first. Additional
// resources and options in the live CIB are no difference, except constraints that a move left on
// keepone's resources. The ids of constraints may differ.
func (s Setup) Differs(live CIB) []string {
	d := differ{want: s.CIB, live: live.index()}
	for _, p := range s.CIB.Primitives() {
		d.primitive(p)
	}
	for _, g := range s.CIB.Resources.Groups {
		d.group(g)
	}
	for _, c := range s.CIB.Resources.Clones {
		d.clone(c)
	}
	d.constraints(live.Constraints)
	d.levels(live.Levels)
	d.values("cluster: property", "pcs property set", s.CIB.Properties, live.Properties)
	if fatal, set := value(live.Properties, fatalStarts); set && truth(fatal) == "false" {
		d.say("cluster: property %s is false, as earlier versions of keepone set it: your other resources stay on a node where they can't start. "+
			"Unless you want that, run: pcs property unset %[1]s", fatalStarts)
	}
	return d.out
}

// fatalStarts is the property that decides whether a resource leaves a node after one failed start.
// Pacemaker's default is true.
const fatalStarts = "start-failure-is-fatal"

// Primitives returns all primitives, also those in groups and clones.
func (c CIB) Primitives() []Primitive {
	all := slices.Clone(c.Resources.Primitives)
	for _, g := range c.Resources.Groups {
		all = append(all, g.Primitives...)
	}
	for _, k := range c.Resources.Clones {
		all = append(all, k.Primitive)
	}
	return all
}

// index has the resources of a CIB by their ids.
type index struct {
	primitives map[string]Primitive
	groups     map[string]Group
	clones     map[string]Clone
}

func (c CIB) index() index {
	x := index{map[string]Primitive{}, map[string]Group{}, map[string]Clone{}}
	for _, p := range c.Primitives() {
		x.primitives[p.ID] = p
	}
	for _, g := range c.Resources.Groups {
		x.groups[g.ID] = g
	}
	for _, k := range c.Resources.Clones {
		x.clones[k.ID] = k
	}
	return x
}

type differ struct {
	want CIB
	live index
	out  []string
}

func (d *differ) say(format string, args ...any) { d.out = append(d.out, fmt.Sprintf(format, args...)) }

func (d *differ) primitive(want Primitive) {
	have, ok := d.live.primitives[want.ID]
	what := "resource " + want.ID
	switch {
	case !ok:
		d.say("%s (%s) is missing", what, want.agent())
		return
	case have.agent() != want.agent():
		d.say("%s is a %s: it must be a %s", what, have.agent(), want.agent())
		return
	}
	update := "pcs resource update " + want.ID
	if want.Class == "stonith" {
		update = "pcs stonith update " + want.ID
	}
	d.values(what+": parameter", update, want.Params, have.Params)
	d.values(what+": option", "pcs resource meta "+want.ID, want.Meta, have.Meta)
	for _, o := range want.Ops {
		d.operation(what, o, have.Ops)
	}
}

// values compares the values that the setup defines, and ignores all others. command sets such a value.
func (d *differ) values(what, command string, want, have []Set) {
	for _, s := range want {
		for _, p := range s.Pairs {
			got, isSet := value(have, p.Name)
			if problem, correct := compareValue(p.Name, p.Value, got, isSet); problem != "" {
				d.say("%s %s %s. Run `%s %s`", what, p.Name, problem, command, shell.QuoteIfNeeded(p.Name+"="+correct))
			}
		}
	}
}

// compareValue returns what is wrong with a live value, or "", and the value that corrects it.
func compareValue(name, want, got string, isSet bool) (problem, correct string) {
	switch {
	case name == transitionDelay: // it only saves time
	case !isSet && name == privilege:
		return fmt.Sprintf("is not set: it must be %s, or the BMC refuses a user that has no higher privilege", want), want
	case !isSet && name == spareVMs:
		return "is not set, so a node is powered off with its VMs after seconds without a network. To keep that, set it to 0 instead of 1", want
	case !isSet:
		return "is not set: it must be " + want, want
	case name == spareVMs && truth(got) != "":
	case name == privilege && got == "administrator": // set by an operator whose BMC user has it
	case name == hostList && sameNode(got, want):
	case name == mountOptions:
		if lacks := lacking(got, want); lacks != "" {
			return fmt.Sprintf("is %s: it must contain %s as well", got, lacks), got + "," + lacks
		}
	case !same(got, want):
		return fmt.Sprintf("is %s: it must be %s", got, want), want
	}
	return "", ""
}

// mountOptions is the parameter of ocf:heartbeat:Filesystem for the options of mount.
const mountOptions = "options"

// privilege is the parameter of fence_ipmilan for the privilege level of its login. The default is
// administrator, and a BMC refuses a user without that level. A power-off needs only operator.
const privilege = "privlvl"

// lacking returns the wanted mount options that the live ones lack, in any order.
func lacking(live, want string) string {
	have := strings.Split(live, ",")
	return strings.Join(slices.DeleteFunc(strings.Split(want, ","), func(option string) bool { return slices.Contains(have, option) }), ",")
}

// same reports whether two values mean the same, such as 600s and 10min, or true and 1.
func same(a, b string) bool {
	if a == b {
		return true
	}
	x, ok := parseDuration(a)
	y, also := parseDuration(b)
	if ok && also {
		return x == y
	}
	return truth(a) != "" && truth(a) == truth(b)
}

func truth(text string) string {
	switch strings.ToLower(text) {
	case "true", "yes", "on", "y", "1":
		return "true"
	case "false", "no", "off", "n", "0":
		return "false"
	}
	return ""
}

// operation compares an operation. The live one may have a longer timeout and another interval.
func (d *differ) operation(what string, want Operation, live []Operation) {
	words := "operation " + want.Name
	if want.Role != "" {
		words += " of the role " + want.Role
	}
	if want.depth() != "0" {
		words += " with " + checkLevel + "=" + want.depth()
	}
	i := slices.IndexFunc(live, func(o Operation) bool {
		return o.Name == want.Name && role(o.Role) == role(want.Role) && o.depth() == want.depth()
	})
	if i < 0 {
		d.say("%s: %s is missing: it needs interval %s, timeout %s", what, words, want.Interval, want.Timeout)
		return
	}
	if want.OnFail != "" && live[i].OnFail != want.OnFail {
		d.say("%s: %s has no on-fail=%s", what, words, want.OnFail)
	}
	want.Timeout = cmp.Or(want.Least, want.Timeout)
	need, _ := parseDuration(want.Timeout)
	switch got, ok := parseDuration(live[i].Timeout); {
	case live[i].Timeout == "":
		d.say("%s: %s has no timeout, and Pacemaker's default is too small: it needs at least %s", what, words, want.Timeout)
	case !ok:
		d.say("%s: %s has timeout %s, which keepone can't read: it needs at least %s", what, words, live[i].Timeout, want.Timeout)
	case got < need:
		d.say("%s: %s has timeout %s, which is too small: it needs at least %s", what, words, live[i].Timeout, want.Timeout)
	}
	if got, ok := parseDuration(live[i].Interval); want.Interval != "0s" && ok && got == 0 {
		d.say("%s: %s is not repeated: it needs interval %s", what, words, want.Interval)
	}
}

// role returns the current name of a role. "Started" is the same as no role.
func role(name string) string {
	switch name {
	case "Master":
		return "Promoted"
	case "Slave":
		return "Unpromoted"
	case "Started":
		return ""
	}
	return name
}

func (d *differ) group(want Group) {
	have, ok := d.live.groups[want.ID]
	if !ok {
		d.say("group %s is missing", want.ID)
		return
	}
	d.values("group "+want.ID+": option", "pcs resource meta "+want.ID, want.Meta, have.Meta)
	var members, wanted []string
	for _, p := range have.Primitives {
		members = append(members, p.ID)
	}
	for _, p := range want.Primitives {
		wanted = append(wanted, p.ID)
	}
	// The operator's own resources, such as an address, may stand in between.
	rest := members
	for _, id := range wanted {
		i := slices.Index(rest, id)
		if i < 0 {
			d.say("group %s contains %s: it must contain %s, in this order", want.ID, strings.Join(members, ", "), strings.Join(wanted, ", "))
			return
		}
		rest = rest[i+1:]
	}
}

func (d *differ) clone(want Clone) {
	have, ok := d.live.clones[want.ID]
	switch {
	case !ok:
		d.say("clone %s of %s is missing", want.ID, want.Primitive.ID)
		return
	case have.Primitive.ID != want.Primitive.ID:
		d.say("clone %s contains %s: it must contain %s", want.ID, dash(have.Primitive.ID), want.Primitive.ID)
	}
	d.values("clone "+want.ID+": option", "pcs resource meta "+want.ID, want.Meta, have.Meta)
}

func dash(text string) string {
	if text == "" {
		return "something else"
	}
	return text
}
