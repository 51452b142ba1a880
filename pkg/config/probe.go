package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The defaults of a probe. With core.DefaultProbeFailures consecutive failures, a dead service is detected within
// 6 s, and a short pause is ignored.
const (
	defaultProbeInterval = 2 * time.Second
	defaultProbeTimeout  = 2 * time.Second
)

var probeSettings = settingTable[core.ProbeSpec]{name: "service.probe", settings: []setting[core.ProbeSpec]{
	{
		key: "kind", kind: kindString, byDefault: isRequired, example: `"opennebula"`,
		about:  "`\"opennebula\"`, `\"raftstatus\"`, `\"http\"`, `\"tcp\"` or `\"exec\"`",
		value:  func(p core.ProbeSpec) any { return p.Kind },
		effect: summarized,
	},
	{
		key: "port", kind: kindNumber, byDefault: "2633 for OpenNebula", example: "2616",
		about:    "Port on the service's address. Required for `http` and `tcp`",
		value:    func(p core.ProbeSpec) any { return p.Port },
		omitZero: true,
		effect:   summarized,
	},
	{
		key: "path", kind: kindString, byDefault: "`\"/RPC2\"`, or `\"/\"` for `http`", example: `"/login"`,
		about:  "Path of the request",
		value:  func(p core.ProbeSpec) any { return p.Path },
		effect: summarized,
	},
	{
		key: "command", kind: kindStrings, byDefault: isNone, example: `["/usr/bin/true"]`,
		about:  "Program and arguments of an `exec` probe. Only `config show --document` as root shows the arguments",
		value:  func(p core.ProbeSpec) any { return shell.HideArguments(p.Command) },
		effect: summarized,
	},
	{
		key: "user", kind: kindString, byDefault: isNone, example: `"oneadmin"`,
		about:  "User for `opennebula` and `raftstatus`. Without it, or if OpenNebula refuses it, keepone uses oneadmin's login from the container",
		value:  func(p core.ProbeSpec) any { return p.User },
		effect: summarized,
	},
	{
		key: "password", kind: kindString, byDefault: isNone, example: `"secret"`,
		about:  "Password of that user. Sealed",
		value:  func(p core.ProbeSpec) any { return sensitive(p.Password) },
		effect: summarized,
	},
	{
		key: "interval", kind: kindDuration, byDefault: `"2s"`, example: `"5s"`,
		about:  "Interval between checks. All probes that can restart a service use the shortest of their intervals",
		value:  func(p core.ProbeSpec) any { return p.Interval },
		effect: summarized,
	},
	{
		key: "timeout", kind: kindDuration, byDefault: `"2s"`, example: `"10s"`,
		about:  "Timeout for one response",
		value:  func(p core.ProbeSpec) any { return p.Timeout },
		effect: summarized,
	},
	{
		key: "failures", kind: kindNumber, byDefault: "3", example: "5",
		about:  "Consecutive failures that restart the service",
		value:  func(p core.ProbeSpec) any { return p.Failures },
		effect: summarized,
	},
	{
		key: "action", kind: kindString, byDefault: "restart", example: `"warn"`,
		about:  "`\"warn\"`: only report a failure",
		value:  func(p core.ProbeSpec) any { return p.Action },
		effect: summarized, showsDefault: true,
	},
}}

var probeKinds = []string{"tcp", "http", "opennebula", "raftstatus", "exec"}

func readProbe(s section) core.ProbeSpec {
	probe := core.ProbeSpec{
		Kind:     s.oneOf("kind", "", probeKinds...),
		Path:     s.str("path", ""),
		Command:  s.strings("command"),
		User:     s.str("user", ""),
		Password: s.str("password", ""),
		Interval: s.duration("interval", defaultProbeInterval),
		Timeout:  s.duration("timeout", defaultProbeTimeout),
		Failures: s.number("failures", core.DefaultProbeFailures, 1, 1000),
		Action:   s.str("action", ""),
	}
	if probe.Action != "" && probe.Action != core.ActionWarn {
		s.problem("action", fmt.Sprintf("%s is %q: write %q for a probe that only warns, or leave it out", s.fullKey("action"), probe.Action, core.ActionWarn))
	}
	port := 0
	if probe.Kind == "opennebula" || probe.Kind == "raftstatus" {
		port = core.OpenNebulaPort
	}
	probe.Port = s.number("port", port, 1, 65535)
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
