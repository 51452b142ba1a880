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

// upsWord matches the names and users that the protocol of upsd takes without quotes.
var upsWord = regexp.MustCompile(`^[\w.-]{1,64}$`)

// powerPart is [power] with its positions.
type powerPart struct {
	*core.PowerSpec
	at    section
	upses []section
}

func readBatteries(root section) powerPart {
	if !root.has("power") {
		return powerPart{}
	}
	s := root.table("power")
	p := powerPart{at: s, upses: s.list("ups"), PowerSpec: &core.PowerSpec{
		Shed: nodeNamesOf(s, "shed"), ShedAfter: s.duration("shed_after", defaultShedAfter), GuestsLimit: s.duration("guests_limit", defaultGuestsLimit),
		LowBelow: s.number("low_below", defaultLowBelow, 0, 95), StartAbove: s.number("start_above", defaultStartAbove, 0, 99),
		LowAfter: s.duration("low_after", 0), LowRuntime: s.duration("low_runtime", 0), LowDelay: s.duration("low_delay", 0),
	}}
	if p.LowDelay == core.DefaultLowDelay {
		p.LowDelay = 0 // the default needs no level
	}
	if s.has("shed_guests_below") {
		p.ShedGuestsBelow = new(s.number("shed_guests_below", 0, math.MinInt32, math.MaxInt32))
	}
	for _, at := range p.upses {
		ups := core.UPSSpec{
			Name: at.required("name", "ups"), Address: at.required("address", "10.0.0.250"), Nodes: nodeNamesOf(at, "nodes"),
			User: at.str("user", ""), Password: at.str("password", ""),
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

func checkBatteries(r *reader, doc document, opts Options) {
	p := doc.power
	if p.PowerSpec == nil {
		return
	}
	switch {
	case doc.manager == core.ManagerPacemaker:
		doc.root.problem("power", `[power] can't be used with manager = "pacemaker": leave it out, and let upsmon shut the nodes down`)
	case len(p.UPSes) == 0 || len(p.UPSes) > maxUPSes:
		doc.root.problem("power", fmt.Sprintf("[power] needs 1 to %d [[power.ups]]", maxUPSes))
	case p.LowDelay > maxLowDelay:
		p.at.problem("low_delay", fmt.Sprintf("power.low_delay is %s: it must be at most %s, because a low battery lasts only minutes",
			FormatDuration(p.LowDelay), FormatDuration(maxLowDelay)))
	case p.StartAbove < p.LowBelow:
		p.at.problem("start_above", fmt.Sprintf("power.start_above is %d, and low_below %d: the cluster would start with a battery that is low", p.StartAbove, p.LowBelow))
	}
	checkNames := func(s section, key string, needsBMC bool) {
		for _, name := range s.texts(key) {
			switch at := slices.IndexFunc(doc.nodes, func(n nodePart) bool { return string(n.Name) == name.text }); {
			case at < 0:
				r.add(name.place, "%s: the document has no node %q", s.fullKey(key), name.text)
			case needsBMC && !doc.nodes[at].CanBeSwitchedOn():
				r.add(name.place, "%s: %s has no BMC, fence device or wake_on_lan, so keepone could not switch it on again", s.fullKey(key), name.text)
			}
		}
	}
	checkNames(p.at, "shed", true)
	used := uniqueValues{}
	for i, at := range p.upses {
		checkNames(at, "nodes", false)
		checkUPS(at, p.UPSes[i], opts)
		used.claim(r, "UPS", p.UPSes[i].Name+"@"+p.UPSes[i].Address, fmt.Sprint("[[power.ups]] ", i+1), at.place("name"))
	}
}

func checkUPS(at section, ups core.UPSSpec, opts Options) {
	host, port, _ := net.SplitHostPort(ups.Address)
	switch n, err := strconv.ParseUint(port, 10, 16); {
	case ups.Name != "" && !upsWord.MatchString(ups.Name):
		at.problem("name", fmt.Sprintf("%s is %q: write the name that `upsc -l` shows, without @HOST", at.fullKey("name"), ups.Name))
	case ups.Address != "" && (host == "" || !hostName(host) || err != nil || n == 0):
		at.problem("address", at.fullKey("address")+" must be a host or host:port")
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		at.problem("address", at.fullKey("address")+" is a different machine on each node: write the address at which all nodes reach upsd")
	case (ups.User == "") != (ups.Password == "") || ups.User != "" && !upsWord.MatchString(ups.User):
		at.problem("user", at.path+" needs both a user of upsd.users and its password, or neither")
	case opts.Sealed && ups.Password != "" && !strings.HasPrefix(ups.Password, SealedPrefix):
		at.problem("password", "the UPS "+ups.Name+" has a plain-text password, but only sealed ones are replicated")
	}
}

func (w *documentWriter) batteries(p *core.PowerSpec) {
	if p == nil {
		return
	}
	w.line("\n[power]")
	w.texts("shed", texts(p.Shed))
	w.duration("shed_after", p.ShedAfter)
	w.line("low_below = %d\nstart_above = %d", p.LowBelow, p.StartAbove)
	if p.LowAfter != 0 {
		w.duration("low_after", p.LowAfter)
	}
	if p.LowRuntime != 0 {
		w.duration("low_runtime", p.LowRuntime)
	}
	w.duration("low_delay", p.EffectiveLowDelay())
	w.duration("guests_limit", p.GuestsLimit)
	if p.ShedGuestsBelow != nil {
		w.line("shed_guests_below = %d", *p.ShedGuestsBelow)
	}
	for _, ups := range p.UPSes {
		w.line("[[power.ups]]")
		w.text("name", ups.Name)
		w.text("address", ups.Address)
		w.texts("nodes", texts(ups.Nodes))
		w.text("user", ups.User)
		w.secret(ups.Password)
	}
}

func priorityText(priority *int) string {
	if priority == nil {
		return ""
	}
	return strconv.Itoa(*priority)
}

func (d *differ) batteries(old, changed *core.PowerSpec) {
	var was, is core.PowerSpec
	if old != nil {
		was = *old
	}
	if changed != nil {
		is = *changed
	}
	describe := func(p core.PowerSpec) (upses []string, logins string) {
		for _, u := range p.UPSes {
			upses, logins = append(upses, u.Name+"@"+u.Address+strings.TrimSuffix(" for "+strings.Join(texts(u.Nodes), ","), " for ")), logins+u.User+u.Password
		}
		return upses, logins
	}
	oldUPSes, oldLogins := describe(was)
	newUPSes, newLogins := describe(is)
	d.value("power: UPSes", oldUPSes, newUPSes, EffectAtOnce, "`keepone power status` shows what they report")
	if old == nil || changed == nil {
		return
	}
	d.secret("power: user or password of a UPS", oldLogins, newLogins, EffectAtOnce)
	d.value("power: shed", was.Shed, is.Shed, EffectAtOnce, "")
	d.value("power: shed_after", FormatDuration(was.ShedAfter), FormatDuration(is.ShedAfter), EffectAtOnce, "")
	d.value("power: low_below", was.LowBelow, is.LowBelow, EffectAtOnce, "")
	d.value("power: low_after", durationOrNone(was.LowAfter), durationOrNone(is.LowAfter), EffectAtOnce, "")
	d.value("power: low_runtime", durationOrNone(was.LowRuntime), durationOrNone(is.LowRuntime), EffectAtOnce, "")
	d.value("power: low_delay", FormatDuration(was.EffectiveLowDelay()), FormatDuration(is.EffectiveLowDelay()), EffectAtOnce, "")
	d.value("power: start_above", was.StartAbove, is.StartAbove, EffectAtOnce, "")
	d.value("power: guests_limit", FormatDuration(was.GuestsLimit), FormatDuration(is.GuestsLimit), EffectAtOnce, "")
	d.value("power: shed_guests_below", priorityText(was.ShedGuestsBelow), priorityText(is.ShedGuestsBelow), EffectAtOnce, "")
}

func durationOrNone(d time.Duration) string {
	if d == 0 {
		return "none"
	}
	return FormatDuration(d)
}
