package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// OptionName returns the name of an agent's option with underscores. Agents accept dashes for them.
func OptionName(name string) string { return strings.ReplaceAll(name, "-", "_") }

// AgentOptions are the options of a fence agent.
type AgentOptions map[string]string

// Lookup returns the value that an agent uses for an option with several names. keepone passes the options in
// alphabetical order, and the last one wins. The agent removes blanks at the end, and quotes around the value.
func (o AgentOptions) Lookup(names ...string) (value string, found bool) {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if slices.Contains(names, OptionName(name)) {
			value = strings.TrimRight(o[name], " \t")
			found = true
		}
	}
	if len(value) >= 2 && strings.HasPrefix(value, `"`) && strings.HasSuffix(value, `"`) {
		value = value[1 : len(value)-1]
	}
	return value, found
}

// Get is Lookup, with "" for an option that is missing.
func (o AgentOptions) Get(names ...string) string {
	value, _ := o.Lookup(names...)
	return value
}

// HasFlag reports whether an agent sees an option without a value. Agents test only for the presence of most flags, so
// "0" and "false" enable them too.
func (o AgentOptions) HasFlag(name string) bool {
	return slices.Contains([]string{"1", "yes", "on", "true", "0", "no", "off", "false"}, strings.ToLower(o.Get(name)))
}

// Address returns the host and the port of the device. Each is "" if the options have none.
func (o AgentOptions) Address() (host, port string) {
	host, port = o.Get("ip", "ipaddr"), o.Get("ipport")
	if plug, has := o.Lookup("plug", "port"); has && o.HasFlag("port_as_ip") {
		host = plug
	}
	if strings.Count(host, ":") == 1 {
		host, port, _ = strings.Cut(host, ":")
	}
	return strings.Trim(host, "[]"), port
}

// Plug returns the outlets or virtual machines that the agent switches, or "".
func (o AgentOptions) Plug() string {
	if o.HasFlag("port_as_ip") {
		return ""
	}
	return o.Get("plug", "port")
}

// Seconds returns an option that is a number of seconds. It returns otherwise if the option is missing or malformed.
func (o AgentOptions) Seconds(name string, otherwise time.Duration) time.Duration {
	var seconds uint32
	if _, err := fmt.Sscanf(o.Get(name), "%d", &seconds); err != nil {
		return otherwise
	}
	return time.Duration(seconds) * time.Second
}

// PowerWait returns how long an agent sleeps during a power command. It sleeps after each plug, for power_wait or else
// for byDefault.
func (o AgentOptions) PowerWait(byDefault time.Duration) time.Duration {
	separator := o.Get("plug_separator")
	if separator == "" {
		separator = ","
	}
	plugs := 1 + strings.Count(o.Plug(), separator)
	return time.Duration(plugs) * o.Seconds("power_wait", byDefault)
}

// HarmfulOption is an option that defeats a power-off or its proof, although status queries work. A new cluster
// document with such an option is refused. A stored document is used as far as possible, and the status shows a warning.
type HarmfulOption struct {
	Name    string // as in the cluster document
	Effect  string // completes "the option ..."
	Ignored bool   // keepone does not pass it to the agent
}

// HarmfulOptions returns the harmful options of the device, sorted by name.
func (d FenceDevice) HarmfulOptions() []HarmfulOption {
	var found []HarmfulOption
	for _, name := range slices.Sorted(maps.Keys(d.Options)) {
		if effect, ignored := d.effectOf(OptionName(name)); effect != "" {
			found = append(found, HarmfulOption{Name: name, Effect: effect, Ignored: ignored})
		}
	}
	return found
}

// effectOf returns the harm that an option does, or "". ignored is true if the agent works without the option.
func (d FenceDevice) effectOf(name string) (effect string, ignored bool) {
	options := AgentOptions(d.Options)
	value := strings.ToLower(options.Get(name))
	switch {
	case name == "delay" && value != "0":
		return "postpones each power-off. keepone needs no delay, because only the side with the quorum fences", true
	case name == "missing_as_off":
		return "reports a machine as off if its name is wrong", true
	case name == "network_fencing":
		return "reports a machine as off while it runs without a network", true
	case name == "graceful":
		return "requests a shutdown, which a hung machine ignores", true
	case name == "baremetalsolution":
		return "always reports a machine as on, so no power-off is ever proven", false
	case name == "privlvl" && (value == "user" || value == "callback"):
		return "permits reading the power, but not switching it. That needs the privilege operator", false
	case name == "power_wait" && options.PowerWait(0) >= d.Limit:
		return fmt.Sprintf("makes each power-off sleep for %s, and the device's timeout (`limit`) is %s", options.PowerWait(0), d.Limit), false
	}
	return "", false
}

// DeviceWarning describes fence devices that respond to a check, and may fail in a fence.
type DeviceWarning struct {
	Text string // what is wrong
	Next string // what to do
}
