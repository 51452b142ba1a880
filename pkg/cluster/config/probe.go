package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The defaults of a probe. With core.DefaultProbeFailures in a row a dead service is noticed within
// 6 s, and a short pause is ignored.
const (
	defaultProbeInterval = 2 * time.Second
	defaultProbeTimeout  = 2 * time.Second
	opennebulaPort       = 2633
)

// probeKinds are the kinds of probes.
var probeKinds = []string{"tcp", "http", "opennebula", "raftstatus", "exec"}

func readProbe(s section) core.ProbeSpec {
	probe := core.ProbeSpec{
		Kind:     s.oneOf("kind", "", append([]string{}, probeKinds...)...),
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
		port = opennebulaPort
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
		for _, part := range []string{p.Path, strings.Join(p.Command, " "), p.User} {
			if part != "" {
				text += " " + part
			}
		}
		text = fmt.Sprintf("%s every %s within %s, %d failures", text, FormatDuration(p.Interval), FormatDuration(p.Timeout), p.Failures)
		if p.WarnOnly() {
			text += ", action warn"
		}
		list = append(list, text)
	}
	return strings.Join(list, "; ")
}
