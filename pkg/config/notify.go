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

func notifySettings(n *core.NotifySpec) settingTable {
	return settingTable{name: "notify", settings: []setting{
		{
			key: "name", isRequired: true, example: `"phone"`,
			field:  dnsName(&n.Name, maxNodeName),
			about:  "Name of the target",
			effect: summarized,
		},
		{
			key: "url", isRequired: true, example: `"ntfy://ntfy.sh/my-topic"`,
			field:  stringField{to: &n.URL, isSecret: true, check: checkNotifyURL},
			about:  "Messaging service and address, including the password or token. Sealed",
			effect: EffectAtOnce,
		},
		{
			key: "severity", example: `"critical"`,
			field:  stringField{to: (*string)(&n.Severity), byDefault: string(core.SeverityWarning), oneOf: texts(core.Severities[:])},
			about:  "Lowest severity that is sent: `\"info\"`, `\"warning\"` or `\"critical\"`",
			effect: EffectAtOnce,
		},
		{
			key: "services", defaultIs: "all", example: `["one"]`,
			field:        stringList(&n.Services),
			about:        "Services whose events are sent. Events of nodes and the cluster are always sent",
			showsDefault: true,
			effect:       EffectAtOnce,
		},
	}}
}

// notifyPart is one [[notify]] with its positions.
type notifyPart struct {
	core.NotifySpec
	at       section
	services []stringAt
}

func readNotify(s section) notifyPart {
	part := notifyPart{at: s, services: s.texts("services")}
	notifySettings(&part.NotifySpec).read(s)
	return part
}

// checkNotifyURL checks only that there is a scheme. keepone-notify checks the rest.
func checkNotifyURL(at keyAt, text string) string {
	scheme, _, hasScheme := strings.Cut(text, "://")
	if !strings.HasPrefix(text, SealedPrefix) && (!hasScheme || scheme == "") {
		at.refuse(` must begin with the scheme of a messaging service, such as "ntfy://" or "smtp://": /usr/share/doc/keepone/how-to/notifications.md has examples`)
	}
	return text
}

func checkHeartbeatURL(at keyAt, text string) string {
	if !strings.HasPrefix(text, SealedPrefix) && !isHTTPURL(text) {
		at.refuse(" must be a URL without spaces that begins with https:// or http://")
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

// checkNotify checks the number of [[notify]], and the names in them.
func checkNotify(r *reader, doc document) {
	if len(doc.notify) > maxTargets {
		r.add(doc.notify[maxTargets].at.entry.position, "the document has %d [[notify]]: at most %d are allowed", len(doc.notify), maxTargets)
	}
	for i, target := range doc.notify {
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
