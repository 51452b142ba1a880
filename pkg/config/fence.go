package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxDevices limits the fence devices of one machine.
const maxDevices = 6

// deviceValues are the values of one [[fence]]. The GUID is stored in the machine's BMCSpec.
type deviceValues struct {
	core.FenceDevice
	guid string
}

func deviceSettings(d *deviceValues) settingTable {
	return settingTable{name: "node.fence", settings: []setting{
		{
			key: "agent", isRequired: true, example: `"fence_redfish"`,
			field:  stringField{to: &d.Agent, check: checkAgent},
			about:  "Program from the fence-agents package",
			effect: summarized,
		},
		{
			key: "level", example: "2",
			field:  intField[int]{to: &d.Level, byDefault: 1, min: 1, max: maxDevices},
			about:  "All devices of a level must be off. A level is used if the BMC and the lower levels fail",
			effect: summarized,
		},
		{
			key: "tested", example: "true",
			field:  boolField{to: &d.Tested},
			about:  "You have verified that the device powers off this machine. Removes the warning about its identity",
			effect: summarized,
		},
		{
			key: "never_suspended", example: "true",
			field:  boolField{to: &d.NeverSuspended},
			about:  "The machine is never suspended. Some agents need this to prove that it is off",
			effect: summarized,
		},
		{
			key: "limit", example: `"15s"`,
			field: durationField{
				to: &d.Limit, byDefault: 10 * time.Second,
				max: 15 * time.Second, reason: ", the time that a fencing attempt has to read the state and power off",
			},
			about:  "Timeout for one call of the agent. At most 15 s",
			effect: summarized,
		},
		{
			key: "guid", example: `"4c4c4544004a3310804bb4c04f565931"`,
			field:  stringField{to: &d.guid},
			about:  "UUID that `fence_redfish` must report, for a machine without `[node.bmc]`",
			effect: summarized,
		},
		{
			key: "options", example: `{ip = "10.0.9.2"}`,
			field: specialField{
				is:    kindTable,
				reset: func() { d.Options = map[string]string{} },
				read:  func(at keyAt) { d.Options = readOptions(at.table(at.key)) },
			},
			about:  "Options that `man AGENT` lists under STDIN PARAMETERS. Passwords are sealed",
			effect: summarized,
		},
	}}
}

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
		bmcSettings(bmc).read(s.table("bmc"))
	}
	for i, at := range deviceSections(s) {
		var device deviceValues
		deviceSettings(&device).read(at)
		bmc.Devices = append(bmc.Devices, device.FenceDevice)
		switch {
		case i == maxDevices:
			at.problem("agent", fmt.Sprintf("a machine may have at most %d fence devices", maxDevices))
		case i > 0 && device.Level < bmc.Devices[i-1].Level:
			at.problem("level", fmt.Sprintf("%s is %d after %d: write the devices in the order of their levels", at.fullKey("level"), device.Level, bmc.Devices[i-1].Level))
		case device.guid != "" && bmc.IdentifiedDevice() != i:
			at.problem("guid", at.fullKey("guid")+" can be checked only for the first fence_redfish of a machine without a BMC: leave it out")
		case device.guid != "":
			bmc.GUID = device.guid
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

func checkAgent(at keyAt, agent string) string {
	switch {
	case !agentName.MatchString(agent):
		at.refuse(" is %q: it must be the name of a program such as fence_redfish, without a path", agent)
	case slices.Contains(nonPowerAgents, agent):
		at.problem(at.key, fmt.Sprintf("%s does not cut a machine's power, so its response proves nothing", agent))
	}
	return agent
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
			isPlain := v.text != "" && !strings.HasPrefix(v.text, SealedPrefix)
			if s.r.needsSealed && isPlain && isSecretKey(key) {
				s.problem(key, s.fullKey(key)+" is plain text, but only sealed values may be replicated")
			}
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
