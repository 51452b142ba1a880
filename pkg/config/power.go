package config

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const maxUPSes = 8

func powerSettings(p *core.PowerSpec) settingTable {
	return settingTable{name: "power", diffPrefix: "power: ", settings: []setting{
		{
			key: "shed", example: `["n4", "n5"]`,
			field:  stringList(&p.Shed),
			about:  "Nodes that may be shut down on battery, in this order. Each needs a BMC, a fence device or `wake_on_lan`",
			effect: EffectAtOnce,
		},
		{
			key: "shed_after", example: `"1m"`,
			field:  durationField{to: &p.ShedAfter, byDefault: 5 * time.Minute},
			about:  "Time on battery before the `shed` nodes shut down",
			effect: EffectAtOnce,
		},
		{
			key: "low_below", example: "40",
			field:  intField[int]{to: &p.LowBelow, byDefault: 25, min: 0, max: 95},
			about:  "Charge in percent below which a battery counts as low. 0: only the UPS decides",
			effect: EffectAtOnce,
		},
		{
			key: "start_above", example: "80",
			field:  intField[int]{to: &p.StartAbove, byDefault: 50, min: 0, max: 99},
			about:  "Charge in percent that is needed to start after an outage. At least `low_below`",
			effect: EffectAtOnce,
		},
		{
			key: "low_after", example: `"10m"`,
			field:  durationField{to: &p.LowAfter},
			about:  "Time on battery after which a battery counts as low, for a UPS that reports no charge",
			effect: EffectAtOnce,
		},
		{
			key: "low_runtime", example: `"8m"`,
			field:  durationField{to: &p.LowRuntime},
			about:  "Remaining runtime below which a battery counts as low",
			effect: EffectAtOnce,
		},
		{
			key: "low_delay", example: `"20s"`,
			field: durationField{
				to: &p.LowDelay, byDefault: core.DefaultLowDelay, storesDefaultAsZero: true,
				max: 2 * time.Minute, reason: ", because a low battery lasts only minutes",
			},
			about:  "How long a battery must be low before keepone reacts. At most 2 minutes",
			effect: EffectAtOnce,
		},
		{
			key: "guests_limit", example: `"5m"`,
			field:  durationField{to: &p.GuestsLimit, byDefault: 2 * time.Minute},
			about:  "Timeout for shutting down the VMs. On battery the remaining ones are powered off, and otherwise the shutdown is cancelled",
			effect: EffectAtOnce,
		},
		{
			key: "shed_guests_below", example: "0",
			field:  optionalInteger(&p.ShedGuestsBelow),
			about:  "After `shed_after`, VMs with a lower `KEEPONE_PRIORITY` are shut down until mains power returns",
			effect: EffectAtOnce,
		},
	}}
}

func upsSettings(u *core.UPSSpec) settingTable {
	return settingTable{name: "power.ups", settings: []setting{
		{
			key: "name", isRequired: true, example: `"eaton"`,
			field:  stringField{to: &u.Name, check: checkUPSName},
			about:  "Name in Network UPS Tools, as `upsc -l HOST` shows it",
			effect: summarized,
		},
		{
			key: "address", isRequired: true, example: `"10.0.0.250"`,
			field:  stringField{to: &u.Address, check: checkUPSAddress},
			about:  "Host of upsd, with `:PORT` unless that is 3493. Every node must reach it",
			effect: summarized,
		},
		{
			key: "nodes", defaultIs: "all", example: `["n1", "n2"]`,
			field:        stringList(&u.Nodes),
			about:        "Nodes that the UPS supplies",
			showsDefault: true,
			effect:       summarized,
		},
		{
			key: "user", example: `"keepone"`,
			field:  stringField{to: &u.User},
			about:  "upsd user with `instcmds = shutdown.return` and `upsmon secondary`. Without one, keepone only reads the status",
			effect: summarized,
		},
		{
			key: "password", example: `"secret"`,
			field:  stringField{to: &u.Password, isSecret: true},
			about:  "Password of that user. Sealed",
			effect: summarized,
		},
	}}
}

// upsWord matches the names and users that upsd's protocol accepts without quotes.
var upsWord = regexp.MustCompile(`^[\w.-]{1,64}$`)

// powerPart is [power] with its positions.
type powerPart struct {
	*core.PowerSpec
	at    section
	upses []section
}

func readPowerTable(root section) powerPart {
	if !root.has("power") {
		return powerPart{}
	}
	s := root.table("power")
	p := powerPart{at: s, upses: s.list("ups"), PowerSpec: &core.PowerSpec{}}
	powerSettings(p.PowerSpec).read(s)
	for _, at := range p.upses {
		p.UPSes = append(p.UPSes, readUPS(at))
	}
	return p
}

func readUPS(s section) (ups core.UPSSpec) {
	upsSettings(&ups).read(s)
	isLoginIncomplete := (ups.User == "") != (ups.Password == "")
	if isLoginIncomplete || (ups.User != "" && !upsWord.MatchString(ups.User)) {
		s.problem("user", s.path+" needs both a user of upsd.users and its password, or neither")
	}
	return ups
}

func checkUPSName(at keyAt, name string) string {
	if !upsWord.MatchString(name) {
		at.refuse(" is %q: write the name that `upsc -l` shows, without @HOST", name)
	}
	return name
}

// checkUPSAddress returns the address with its port.
func checkUPSAddress(at keyAt, address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(strings.Trim(address, "[]"), "3493")
	}
	host, port, _ := net.SplitHostPort(address)
	number, err := strconv.ParseUint(port, 10, 16)
	isValidHost := host != "" && isHostName(host)
	isValidPort := err == nil && number != 0
	switch {
	case !isValidHost || !isValidPort:
		at.refuse(" must be a host or host:port")
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		at.refuse(" is a different machine on each node: write the address at which all nodes reach upsd")
	}
	return address
}

func checkPowerTable(r *reader, doc document) {
	p := doc.power
	if p.PowerSpec == nil {
		return
	}
	switch {
	case len(p.UPSes) == 0 || len(p.UPSes) > maxUPSes:
		doc.root.problem("power", fmt.Sprintf("[power] needs 1 to %d [[power.ups]]", maxUPSes))
	case p.StartAbove < p.LowBelow:
		p.at.problem("start_above", fmt.Sprintf("power.start_above is %d, and low_below %d: the cluster would start with a low battery", p.StartAbove, p.LowBelow))
	}
	checkNames := func(s section, key string, needsPowerOn bool) {
		for _, name := range s.texts(key) {
			at := slices.IndexFunc(doc.nodes, func(n nodePart) bool { return string(n.Name) == name.text })
			switch {
			case at < 0:
				r.add(name.position, "%s: the document has no node %q", s.fullKey(key), name.text)
			case needsPowerOn && !doc.nodes[at].CanBeSwitchedOn():
				r.add(name.position, "%s: %s has no BMC, fence device or wake_on_lan, so keepone could not power it on again", s.fullKey(key), name.text)
			}
		}
	}
	checkNames(p.at, "shed", true)
	used := uniqueValues{}
	for i, at := range p.upses {
		checkNames(at, "nodes", false)
		used.claim(r, "UPS", p.UPSes[i].Name+"@"+p.UPSes[i].Address, fmt.Sprint("[[power.ups]] ", i+1), at.position("name"))
	}
}

// formatUPSes returns each UPS with the nodes that it supplies.
func formatUPSes(power *core.PowerSpec) []string {
	if power == nil {
		return nil
	}
	var list []string
	for _, ups := range power.UPSes {
		text := ups.Name + "@" + ups.Address
		if len(ups.Nodes) > 0 {
			text += " for " + strings.Join(texts(ups.Nodes), ",")
		}
		list = append(list, text)
	}
	return list
}

func upsLogins(power *core.PowerSpec) sensitive {
	var logins strings.Builder
	for _, ups := range power.UPSes {
		logins.WriteString(ups.User + ups.Password)
	}
	return sensitive(logins.String())
}
