package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

const (
	maxDevices = 6 // of one machine
	// The timeouts of one call of an agent. A fencing attempt has 15 s to read the state and power off.
	defaultDeviceLimit = 10 * time.Second
	maxDeviceLimit     = 15 * time.Second
)

// deviceValues are the values of one [[fence]]. The GUID is stored in the machine's BMCSpec.
type deviceValues struct {
	core.FenceDevice
	guid string
}

var deviceSettings = settingTable[deviceValues]{name: "node.fence", settings: []setting[deviceValues]{
	{
		key: "agent", kind: kindString, byDefault: isRequired, example: `"fence_redfish"`,
		about:  "Program from the fence-agents package",
		value:  func(d deviceValues) any { return d.Agent },
		effect: summarized,
	},
	{
		key: "level", kind: kindNumber, byDefault: "1", example: "2",
		about:  "All devices of a level must be off. A level is used if the BMC and the lower levels fail",
		value:  func(d deviceValues) any { return d.Level },
		effect: summarized,
	},
	{
		key: "tested", kind: kindBool, byDefault: "false", example: "true",
		about:  "You have verified that the device powers off this machine. Removes the warning about its identity",
		value:  func(d deviceValues) any { return d.Tested },
		effect: summarized,
	},
	{
		key: "never_suspended", kind: kindBool, byDefault: "false", example: "true",
		about:  "The machine is never suspended. Some agents need this to prove that it is off",
		value:  func(d deviceValues) any { return d.NeverSuspended },
		effect: summarized,
	},
	{
		key: "limit", kind: kindDuration, byDefault: `"10s"`, example: `"15s"`,
		about:  "Timeout for one call of the agent. At most 15 s",
		value:  func(d deviceValues) any { return d.Limit },
		effect: summarized,
	},
	{
		key: "guid", kind: kindString, byDefault: isNone, example: `"4c4c4544004a3310804bb4c04f565931"`,
		about:  "UUID that `fence_redfish` must report, for a machine without `[node.bmc]`",
		value:  func(d deviceValues) any { return d.guid },
		effect: summarized,
	},
	{
		key: "options", kind: kindTable, byDefault: isNone, example: `{ip = "10.0.9.2"}`,
		about:  "Options that `man AGENT` lists under STDIN PARAMETERS. Passwords are sealed",
		effect: summarized,
	},
}}

// secretOptions are the options of fence agents that are sealed in every stored document, besides "password".
var secretOptions = []string{
	"passwd", "community", "snmp_priv_passwd", "hexadecimal_kg", "token", "apikey", "api_key", "access_key", "secret_key",
}

// Agents have no convention for the names of secrets, so new documents are sealed by secretName. The value of an option that matches
// publicName only says where the secret is, or how it is used.
var (
	secretName = regexp.MustCompile(`passw|passphrase|secret|token|community|credential|(^|_)(pass|pw|pwd)$|(api|access|auth|private|_)key$`)
	publicName = regexp.MustCompile(`_(script|file|path|dir|profile|type|timeout|url|uri)$`)
)

// isSecretOption reports whether the value of an agent's option is sealed and hidden.
func isSecretOption(key, value string) bool {
	name := strings.ToLower(core.OptionName(key))
	if isSecretKey(key) || strings.HasPrefix(value, SealedPrefix) || hasPassword(value) {
		return true
	}
	return secretName.MatchString(name) && !publicName.MatchString(name)
}

// nonPowerAgents have all the actions of a power switch, but their "off" does not mean that the machine is off (I3).
var nonPowerAgents = []string{"fence_dummy", "fence_sbd", "fence_watchdog", "fence_kdump", "fence_heuristics_ping", "fence_compute", "fence_evacuate", "fence_keepone"}

var agentName, optionName = regexp.MustCompile(`^fence_[a-z0-9_]+$`), regexp.MustCompile(`^[a-zA-Z][-\w]*$`)

// readPowerControl reads [bmc] and [fence] of a node or host. It returns nil if it has neither.
func readPowerControl(s section) *core.BMCSpec {
	hasBMC, hasDevices := s.has("bmc"), s.has("fence")
	if !hasBMC && !hasDevices {
		return nil
	}
	bmc := &core.BMCSpec{}
	if hasBMC {
		bmc = readBMC(s.table("bmc"))
	}
	for i, at := range deviceSections(s) {
		device := readDevice(at)
		guid := at.str("guid", "")
		bmc.Devices = append(bmc.Devices, device)
		switch {
		case i == maxDevices:
			at.problem("agent", fmt.Sprintf("a machine may have at most %d fence devices", maxDevices))
		case i > 0 && device.Level < bmc.Devices[i-1].Level:
			at.problem("level", fmt.Sprintf("%s is %d after %d: write the devices in the order of their levels", at.fullKey("level"), device.Level, bmc.Devices[i-1].Level))
		case guid != "" && bmc.IdentifiedDevice() != i:
			at.problem("guid", at.fullKey("guid")+" can be checked only for the first fence_redfish of a machine without a BMC: leave it out")
		case guid != "":
			bmc.GUID = guid
		}
	}
	return bmc
}

// deviceSections returns the one [fence] of a machine, or each [[fence]].
func deviceSections(s section) []section {
	if entry := s.entry.entries["fence"]; entry != nil && !entry.array && entry.value == nil {
		return []section{s.table("fence")}
	}
	return s.list("fence")
}

func readDevice(s section) core.FenceDevice {
	d := core.FenceDevice{
		Agent:          s.required("agent", "fence_redfish"),
		Level:          s.number("level", 1, 1, maxDevices),
		Limit:          s.duration("limit", defaultDeviceLimit),
		Tested:         s.boolean("tested"),
		NeverSuspended: s.boolean("never_suspended"),
		Options:        readOptions(s.table("options")),
	}
	switch {
	case d.Agent != "" && !agentName.MatchString(d.Agent):
		s.problem("agent", fmt.Sprintf("%s is %q: it must be the name of a program such as fence_redfish, without a path", s.fullKey("agent"), d.Agent))
	case slices.Contains(nonPowerAgents, d.Agent):
		s.problem("agent", fmt.Sprintf("%s does not cut a machine's power, so its response proves nothing", d.Agent))
	}
	if d.Limit > maxDeviceLimit {
		s.problem("limit", fmt.Sprintf("%s is %s: at most %s fit into a fencing attempt", s.fullKey("limit"), phrase.DurationSetting(d.Limit), phrase.DurationSetting(maxDeviceLimit)))
	}
	return d
}

// readOptions reads a table with arbitrary keys. Numbers become strings, and true becomes "1".
func readOptions(s section) map[string]string {
	options := map[string]string{}
	for _, key := range s.entry.keys {
		s.known[key] = true
		v := s.entry.entries[key].value
		switch {
		case key == "action" || key == "option":
			s.problem(key, s.fullKey(key)+" is set by keepone: leave it out")
		case !optionName.MatchString(key):
			s.problem(key, fmt.Sprintf("%q is not the name of an option: `man AGENT` lists them under STDIN PARAMETERS", key))
		case v != nil && v.kind == unstable.String && !strings.ContainsAny(v.text, "\r\n"):
			options[key] = v.text
		case isSecretKey(key):
			s.problem(key, s.fullKey(key)+" must be a string in quotes, on one line")
		case v != nil && v.kind == unstable.Integer:
			options[key] = v.text
		case v != nil && v.kind == unstable.Bool:
			if v.text == "true" { // false is omitted, because agents treat any value of some flags as true
				options[key] = "1"
			}
		default:
			s.problem(key, s.fullKey(key)+" must be a string on one line, a number, true or false")
		}
	}
	return options
}

// checkPowerSecrets reports secrets of a machine's BMC and fence devices that are wrong, or that must be sealed.
func checkPowerSecrets(at section, bmc core.BMCSpec, opts Options) {
	isPlain := func(value string) bool { return value != "" && !strings.HasPrefix(value, SealedPrefix) }
	if _, err := ipmi.ParseKey(bmc.Key); isPlain(bmc.Key) && err != nil {
		at.table("bmc").problem("kg_key", "kg_key must be a string of up to 20 bytes, or 0x and up to 40 hexadecimal digits")
	} else if isPlain(bmc.Key) && opts.Sealed {
		at.table("bmc").problem("kg_key", "kg_key is plain text, but only sealed values may be replicated")
	}
	for _, d := range bmc.Devices {
		for key, value := range d.Options {
			if isSecretKey(key) && isPlain(value) && opts.Sealed {
				at.problem("fence", fmt.Sprintf("the option %s of %s is plain text, but only sealed values may be replicated", key, d.Agent))
			}
		}
	}
}

// deviceName returns the agent, and the options that identify what it switches.
func deviceName(d core.FenceDevice) string {
	o := core.AgentOptions(d.Options)
	host, port := o.Address()
	parts := []string{d.Agent, canonicalHost(host), port, o.Get("switch"), o.Plug(), o.Get("target"), o.Get("systems_uri")}
	return strings.Join(strings.Fields(strings.Join(parts, " ")), " ")
}

func formatDevices(devices []core.FenceDevice) string {
	var list []string
	for _, device := range devices {
		list = append(list, fmt.Sprintf("%s (level %d)", deviceName(device), device.Level))
	}
	return strings.Join(list, ", ")
}
