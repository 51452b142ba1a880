package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

// probeSettings declares [[service.probe]]. With the defaults of interval, timeout and failures, a dead service is detected
// within 6 s, and a short pause is ignored.
func probeSettings(p *core.ProbeSpec) settingTable {
	return settingTable{name: "service.probe", settings: []setting{
		{
			key: "kind", isRequired: true, example: `"opennebula"`,
			field:  stringField{to: &p.Kind, oneOf: []string{"tcp", "http", "opennebula", "raftstatus", "exec"}},
			about:  "`\"opennebula\"`, `\"raftstatus\"`, `\"http\"`, `\"tcp\"` or `\"exec\"`",
			effect: summarized,
		},
		{
			key: "port", defaultIs: "2633 for OpenNebula", example: "2616",
			field:  intField[int]{to: &p.Port, min: 1, max: 65535},
			about:  "Port on the service's address. Required for `http` and `tcp`",
			effect: summarized,
		},
		{
			key: "path", defaultIs: "`\"/RPC2\"`, or `\"/\"` for `http`", example: `"/login"`,
			field:  stringField{to: &p.Path},
			about:  "Path of the request",
			effect: summarized,
		},
		{
			key: "command", example: `["/usr/bin/true"]`,
			field:  specialField{is: kindStrings, read: stringList(&p.Command).read, value: func() any { return shell.HideArguments(p.Command) }},
			about:  "Program and arguments of an `exec` probe. Only `config show --document` as root shows the arguments",
			effect: summarized,
		},
		{
			key: "user", example: `"oneadmin"`,
			field:  stringField{to: &p.User},
			about:  "User for `opennebula` and `raftstatus`. Without it, or if OpenNebula refuses it, keepone uses oneadmin's login from the container",
			effect: summarized,
		},
		{
			key: "password", example: `"secret"`,
			field:  stringField{to: &p.Password, isSecret: true},
			about:  "Password of that user. Sealed",
			effect: summarized,
		},
		{
			key: "interval", example: `"5s"`,
			field:  durationField{to: &p.Interval, byDefault: 2 * time.Second},
			about:  "Interval between checks. All probes that can restart a service use the shortest of their intervals",
			effect: summarized,
		},
		{
			key: "timeout", example: `"10s"`,
			field:  durationField{to: &p.Timeout, byDefault: 2 * time.Second},
			about:  "Timeout for one response",
			effect: summarized,
		},
		{
			key: "failures", example: "5",
			field:  intField[int]{to: &p.Failures, byDefault: core.DefaultProbeFailures, min: 1, max: 1000},
			about:  "Consecutive failures that restart the service",
			effect: summarized,
		},
		{
			key: "action", defaultIs: "restart", example: `"warn"`,
			field:  stringField{to: &p.Action, check: checkProbeAction},
			about:  "`\"warn\"`: only report a failure",
			effect: summarized, showsDefault: true,
		},
	}}
}

func checkProbeAction(at keyAt, action string) string {
	if action != core.ActionWarn {
		at.refuse(" is %q: write %q for a probe that only warns, or leave it out", action, core.ActionWarn)
	}
	return action
}

func readProbe(s section) (probe core.ProbeSpec) {
	probeSettings(&probe).read(s)
	if probe.Port == 0 && (probe.Kind == "opennebula" || probe.Kind == "raftstatus") {
		probe.Port = core.OpenNebulaPort
	}
	switch {
	case probe.User != "" && probe.Password == "":
		s.problem("password", fmt.Sprintf(`the %s probe has a user, but no password. Add password = "...". keepone seals it before it leaves this node`, probe.Kind))
	case probe.User == "" && probe.Password != "":
		s.problem("user", fmt.Sprintf("the %s probe has a password, but no user", probe.Kind))
	}
	switch {
	case probe.Kind == "exec" && len(probe.Command) == 0:
		s.problem("command", `an exec probe needs a command: command = ["/usr/bin/true"]`)
	case (probe.Kind == "tcp" || probe.Kind == "http") && probe.Port == 0:
		s.problem("port", fmt.Sprintf("a %s probe needs a port", probe.Kind))
	case probe.Kind == "http" && probe.Path == "":
		probe.Path = "/"
	}
	return probe
}

func formatProbes(probes []core.ProbeSpec) string {
	var list []string
	for _, p := range probes {
		text := p.Kind
		if p.Port != 0 {
			text += fmt.Sprintf(" :%d", p.Port)
		}
		for _, part := range []string{p.Path, strings.Join(shell.HideArguments(p.Command), " "), p.User} {
			if part != "" {
				text += " " + part
			}
		}
		text = fmt.Sprintf("%s every %s within %s, %d failures", text, phrase.DurationSetting(p.Interval), phrase.DurationSetting(p.Timeout), p.Failures)
		if p.WarnOnly() {
			text += ", action warn"
		}
		list = append(list, text)
	}
	return strings.Join(list, "; ")
}

// maxProbes limits the probes of one service, because its node runs all of them every few seconds.
const maxProbes = 32

// checkProbeCount reports each probe beyond the limit, so that ParseChange lets a stored document lose such probes but
// not gain any.
func checkProbeCount(doc document) {
	for _, service := range doc.services {
		for i, at := range service.at.list("probe") {
			if i >= maxProbes {
				at.problem("", fmt.Sprintf("service %s has more than %d probes: remove this one", service.Name, maxProbes))
			}
		}
	}
}

// checkPrograms reports a command line that is written as one word. It can't run, and its arguments would be shown as
// the name of the probe.
func checkPrograms(doc document) {
	for _, service := range doc.services {
		for i, at := range service.at.list("probe") {
			if command := service.Probes[i].Command; len(command) > 0 && !isProgram(command[0]) {
				at.problem(commandKey, fmt.Sprintf(`the first word of %s must be only the program: ["mysqladmin", "ping"], or ["sh", "-c", "…"]`, at.fullKey(commandKey)))
			}
		}
	}
}
