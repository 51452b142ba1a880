package config

import (
	"fmt"
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	maxUPSes           = 8
	defaultShedAfter   = 5 * time.Minute
	defaultLowBelow    = 25
	defaultStartAbove  = 50
	defaultGuestsLimit = 2 * time.Minute
	maxLowDelay        = 2 * time.Minute
)

var powerSettings = settingTable[core.PowerSpec]{name: "power", diffPrefix: "power: ", settings: []setting[core.PowerSpec]{
	{
		key: "shed", kind: kindStrings, byDefault: isNone, example: `["n4", "n5"]`,
		about:  "Nodes that may be shut down on battery, in this order. Each needs a BMC, a fence device or `wake_on_lan`",
		value:  func(p core.PowerSpec) any { return p.Shed },
		effect: EffectAtOnce,
	},
	{
		key: "shed_after", kind: kindDuration, byDefault: `"5m"`, example: `"1m"`,
		about:  "Time on battery before the `shed` nodes shut down",
		value:  func(p core.PowerSpec) any { return p.ShedAfter },
		effect: EffectAtOnce,
	},
	{
		key: "low_below", kind: kindNumber, byDefault: "25", example: "40",
		about:  "Charge in percent below which a battery counts as low. 0: only the UPS decides",
		value:  func(p core.PowerSpec) any { return p.LowBelow },
		effect: EffectAtOnce,
	},
	{
		key: "start_above", kind: kindNumber, byDefault: "50", example: "80",
		about:  "Charge in percent that is needed to start after an outage. At least `low_below`",
		value:  func(p core.PowerSpec) any { return p.StartAbove },
		effect: EffectAtOnce,
	},
	{
		key: "low_after", kind: kindDuration, byDefault: isNone, example: `"10m"`,
		about:    "Time on battery after which a battery counts as low, for a UPS that reports no charge",
		value:    func(p core.PowerSpec) any { return optionalDuration(p.LowAfter) },
		omitZero: true,
		effect:   EffectAtOnce,
	},
	{
		key: "low_runtime", kind: kindDuration, byDefault: isNone, example: `"8m"`,
		about:    "Remaining runtime below which a battery counts as low",
		value:    func(p core.PowerSpec) any { return optionalDuration(p.LowRuntime) },
		omitZero: true,
		effect:   EffectAtOnce,
	},
	{
		key: "low_delay", kind: kindDuration, byDefault: `"5s"`, example: `"20s"`,
		about:  "How long a battery must be low before keepone reacts. At most 2 minutes",
		value:  func(p core.PowerSpec) any { return p.EffectiveLowDelay() },
		effect: EffectAtOnce,
	},
	{
		key: "guests_limit", kind: kindDuration, byDefault: `"2m"`, example: `"5m"`,
		about:  "Timeout for shutting down the VMs. The remaining ones are powered off",
		value:  func(p core.PowerSpec) any { return p.GuestsLimit },
		effect: EffectAtOnce,
	},
	{
		key: "shed_guests_below", kind: kindNumber, byDefault: isNone, example: "0",
		about:  "After `shed_after`, VMs with a lower `KEEPONE_PRIORITY` are shut down until mains power returns",
		value:  func(p core.PowerSpec) any { return optionalNumber(p.ShedGuestsBelow) },
		effect: EffectAtOnce,
	},
}}

var upsSettings = settingTable[core.UPSSpec]{name: "power.ups", settings: []setting[core.UPSSpec]{
	{
		key: "name", kind: kindString, byDefault: isRequired, example: `"eaton"`,
		about:  "Name in Network UPS Tools, as `upsc -l HOST` shows it",
		value:  func(u core.UPSSpec) any { return u.Name },
		effect: summarized,
	},
	{
		key: "address", kind: kindString, byDefault: isRequired, example: `"10.0.0.250"`,
		about:  "Host of upsd, with `:PORT` unless that is 3493. Every node must reach it",
		value:  func(u core.UPSSpec) any { return u.Address },
		effect: summarized,
	},
	{
		key: "nodes", kind: kindStrings, byDefault: "all", example: `["n1", "n2"]`,
		about:        "Nodes that the UPS supplies",
		value:        func(u core.UPSSpec) any { return u.Nodes },
		showsDefault: true,
		effect:       summarized,
	},
	{
		key: "user", kind: kindString, byDefault: isNone, example: `"keepone"`,
		about:  "upsd user with `instcmds = shutdown.return` and `upsmon secondary`. Without one, keepone only reads the status",
		value:  func(u core.UPSSpec) any { return u.User },
		effect: summarized,
	},
	{
		key: "password", kind: kindString, byDefault: isNone, example: `"secret"`,
		about:  "Password of that user. Sealed",
		value:  func(u core.UPSSpec) any { return sensitive(u.Password) },
		effect: summarized,
	},
}}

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
	p := powerPart{at: s, upses: s.list("ups"), PowerSpec: &core.PowerSpec{
		Shed:        nodeNamesOf(s, "shed"),
		ShedAfter:   s.duration("shed_after", defaultShedAfter),
		GuestsLimit: s.duration("guests_limit", defaultGuestsLimit),
		LowBelow:    s.number("low_below", defaultLowBelow, 0, 95),
		StartAbove:  s.number("start_above", defaultStartAbove, 0, 99),
		LowAfter:    s.duration("low_after", 0),
		LowRuntime:  s.duration("low_runtime", 0),
		LowDelay:    s.duration("low_delay", 0),
	}}
	if p.LowDelay == core.DefaultLowDelay {
		p.LowDelay = 0 // the default needs no level
	}
	if s.has("shed_guests_below") {
		p.ShedGuestsBelow = new(s.number("shed_guests_below", 0, math.MinInt32, math.MaxInt32))
	}
	for _, at := range p.upses {
		ups := core.UPSSpec{
			Name:     at.required("name", "ups"),
			Address:  at.required("address", "10.0.0.250"),
			Nodes:    nodeNamesOf(at, "nodes"),
			User:     at.str("user", ""),
			Password: at.str("password", ""),
		}
		if _, _, err := net.SplitHostPort(ups.Address); err != nil && ups.Address != "" {
			ups.Address = net.JoinHostPort(strings.Trim(ups.Address, "[]"), "3493")
		}
		p.UPSes = append(p.UPSes, ups)
	}
	return p
}

func nodeNamesOf(s section, key string) (names []core.NodeName) {
	for _, name := range s.strings(key) {
		names = append(names, core.NodeName(name))
	}
	return names
}

func checkPowerTable(r *reader, doc document, opts Options) {
	p := doc.power
	if p.PowerSpec == nil {
		return
	}
	switch {
	case len(p.UPSes) == 0 || len(p.UPSes) > maxUPSes:
		doc.root.problem("power", fmt.Sprintf("[power] needs 1 to %d [[power.ups]]", maxUPSes))
	case p.LowDelay > maxLowDelay:
		p.at.problem("low_delay", fmt.Sprintf("power.low_delay is %s: it must be at most %s, because a low battery lasts only minutes",
			phrase.DurationSetting(p.LowDelay), phrase.DurationSetting(maxLowDelay)))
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
		checkUPS(at, p.UPSes[i], opts)
		used.claim(r, "UPS", p.UPSes[i].Name+"@"+p.UPSes[i].Address, fmt.Sprint("[[power.ups]] ", i+1), at.position("name"))
	}
}

func checkUPS(at section, ups core.UPSSpec, opts Options) {
	host, port, _ := net.SplitHostPort(ups.Address)
	number, err := strconv.ParseUint(port, 10, 16)
	isValidHost := host != "" && isHostName(host)
	isValidPort := err == nil && number != 0
	isLoginIncomplete := (ups.User == "") != (ups.Password == "")
	switch {
	case ups.Name != "" && !upsWord.MatchString(ups.Name):
		at.problem("name", fmt.Sprintf("%s is %q: write the name that `upsc -l` shows, without @HOST", at.fullKey("name"), ups.Name))
	case ups.Address != "" && (!isValidHost || !isValidPort):
		at.problem("address", at.fullKey("address")+" must be a host or host:port")
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		at.problem("address", at.fullKey("address")+" is a different machine on each node: write the address at which all nodes reach upsd")
	case isLoginIncomplete, ups.User != "" && !upsWord.MatchString(ups.User):
		at.problem("user", at.path+" needs both a user of upsd.users and its password, or neither")
	case opts.Sealed && ups.Password != "" && !strings.HasPrefix(ups.Password, SealedPrefix):
		at.problem("password", "the UPS "+ups.Name+" has a plain-text password, but only sealed values may be replicated")
	}
}

// optionalDuration is a duration for which 0 means that the setting is disabled.
type optionalDuration time.Duration

func (d optionalDuration) String() string {
	if d == 0 {
		return "none"
	}
	return phrase.DurationSetting(time.Duration(d))
}

func optionalNumber(n *int) any {
	if n == nil {
		return nil
	}
	return *n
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
