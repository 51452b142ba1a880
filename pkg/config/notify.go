package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxTargets limits [[notify]]: each target costs a message for each event.
const maxTargets = 16

var notifySettings = settingTable[core.NotifySpec]{name: "notify", settings: []setting[core.NotifySpec]{
	{
		key: "name", kind: kindString, byDefault: isRequired, example: `"phone"`,
		about:  "Name of the target",
		value:  func(n core.NotifySpec) any { return n.Name },
		effect: summarized,
	},
	{
		key: "url", kind: kindString, byDefault: isRequired, example: `"ntfy://ntfy.sh/my-topic"`,
		about:  "Messaging service and address, including the password or token. Sealed",
		value:  func(n core.NotifySpec) any { return sensitive(n.URL) },
		effect: EffectAtOnce,
	},
	{
		key: "severity", kind: kindString, example: `"critical"`,
		about:  "Lowest severity that is sent: `\"info\"`, `\"warning\"` or `\"critical\"`",
		value:  func(n core.NotifySpec) any { return n.Severity },
		effect: EffectAtOnce,
	},
	{
		key: "services", kind: kindStrings, byDefault: "all", example: `["one"]`,
		about:        "Services whose events are sent. Events of nodes and the cluster are always sent",
		value:        func(n core.NotifySpec) any { return n.Services },
		showsDefault: true,
		effect:       EffectAtOnce,
	},
}}

// notifyPart is one [[notify]] with its positions.
type notifyPart struct {
	core.NotifySpec
	at       section
	services []stringAt
}

func readNotify(s section) notifyPart {
	part := notifyPart{at: s, services: s.texts("services")}
	part.Name = s.label("name", maxNodeName)
	part.URL = s.required("url", "ntfy://ntfy.example.org/my-topic")
	var severities []string
	for _, severity := range core.Severities {
		severities = append(severities, string(severity))
	}
	part.Severity = core.Severity(s.oneOf("severity", string(core.SeverityWarning), severities...))
	for _, name := range part.services {
		part.Services = append(part.Services, core.ServiceName(name.text))
	}
	if !strings.HasPrefix(part.URL, SealedPrefix) && part.URL != "" {
		if scheme, _, ok := strings.Cut(part.URL, "://"); !ok || scheme == "" { // keepone-notify checks the rest
			s.problem("url", fmt.Sprintf("%s must begin with the scheme of a messaging service, such as \"ntfy://\" or \"smtp://\": /usr/share/doc/keepone/notifications.md has examples", s.fullKey("url")))
		}
	}
	return part
}

func readHeartbeatURL(s section) string {
	text := s.str("heartbeat_url", "")
	if text == "" || strings.HasPrefix(text, SealedPrefix) {
		return text
	}
	if !isHTTPURL(text) {
		s.problem("heartbeat_url", "heartbeat_url must be a URL without spaces that begins with https:// or http://")
	}
	return text
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || strings.ContainsFunc(text, unicode.IsSpace) {
		return false
	}
	return (u.Scheme == "https" || u.Scheme == "http") && u.Host != ""
}

// checkNotify checks the names in [[notify]], and that the URLs are sealed where they must be.
func checkNotify(r *reader, doc document, opts Options) {
	plain := func(text string) bool { return opts.Sealed && text != "" && !strings.HasPrefix(text, SealedPrefix) }
	if plain(doc.heartbeatURL) {
		doc.root.problem("heartbeat_url", "heartbeat_url is plain text, but only sealed values may be replicated")
	}
	if len(doc.notify) > maxTargets {
		r.add(doc.notify[maxTargets].at.entry.position, "the document has %d [[notify]]: at most %d are allowed", len(doc.notify), maxTargets)
	}
	for i, target := range doc.notify {
		if plain(target.URL) {
			target.at.problem("url", fmt.Sprintf("the url of [[notify]] %s is plain text, but only sealed values may be replicated", target.Name))
		}
		if slices.ContainsFunc(doc.notify[:i], func(other notifyPart) bool { return other.Name == target.Name && target.Name != "" }) {
			target.at.problem("name", fmt.Sprintf("two [[notify]] have the name %q", target.Name))
		}
		for _, name := range target.services {
			if !slices.ContainsFunc(doc.services, func(s servicePart) bool { return string(s.Name) == name.text }) {
				r.add(name.position, "notify.services: the document has no service %q", name.text)
			}
		}
	}
}
