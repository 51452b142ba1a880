package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The comments with which `keepone init` of version 0.5 has explained its first probe.
const replaceProbeComment = "# Once OpenNebula is installed, replace the probe. keepone then restarts a front-end that hangs:\n" +
	"#   kind = \"opennebula\"\n#   user = \"oneadmin\"\n#   password = \"its password\"\n"

var actionLine = regexp.MustCompile(`^\s*action\s*=`)

// AddOpenNebulaProbe returns the document with an opennebula probe for a service. A tcp probe of oned's port becomes that
// probe, and restarts the service from then on. Beside other probes that restart the service, a new one only warns.
func AddOpenNebulaProbe(text string, service core.ServiceSpec) (string, error) {
	r := newDocumentReader("cluster document", text)
	if err := r.problems.err(); err != nil {
		return "", err
	}
	var all []*table
	if list := r.root.entries["service"]; list != nil {
		all = list.elements
	}
	at := slices.IndexFunc(all, func(t *table) bool { return t.hasText("name", string(service.Name)) })
	if at < 0 {
		return "", fmt.Errorf("the cluster document has no service %s", service.Name)
	}
	if first := slices.IndexFunc(service.Probes, core.ProbeSpec.AwaitsOpenNebula); first >= 0 {
		text = convertProbe(text, all[at].entries["probe"].elements[first])
		return strings.Replace(text, replaceProbeComment, "", 1), nil
	}

	section := "\n[[service.probe]]\nkind = \"opennebula\"\n"
	if len(service.WithProbes(false).Probes) > 0 {
		section += "action = " + quoteTOML(core.ActionWarn) + "\n"
	}
	if strings.Contains(text, "\r\n") {
		section = strings.ReplaceAll(section, "\n", "\r\n")
	}
	end := len(text) // of the service's own keys
	name := int(all[at].entries["name"].value.raw.Offset)
	if next := slices.IndexFunc(r.headers, func(h header) bool { return h.offset > name }); next >= 0 {
		end = r.headers[next].offset
	}
	return text[:end] + section + text[end:], nil
}

// convertProbe returns the document with the kind opennebula for one probe, and without the line of its action.
func convertProbe(text string, probe *table) string {
	kind := probe.entries["kind"].value.raw
	withKind := func(text string) string {
		return text[:kind.Offset] + quoteTOML("opennebula") + text[kind.Offset+kind.Length:]
	}
	action := probe.entries["action"]
	if action == nil {
		return withKind(text)
	}
	offset := int(action.value.raw.Offset)
	start := strings.LastIndexByte(text[:offset], '\n') + 1
	if !actionLine.MatchString(text[start:offset]) { // an inline table, which only an operator writes
		return withKind(text)
	}
	line, _, _ := strings.Cut(text[start:], "\n")
	end := min(start+len(line)+1, len(text))
	if offset > int(kind.Offset) {
		return withKind(text[:start] + text[end:])
	}
	text = withKind(text)
	return text[:start] + text[end:]
}
