package config

import (
	"strings"
	"testing"
)

// withDevice returns a document in which n2 has a fence device, beside two nodes with other devices.
func withDevice(agent, options string) string {
	return `cluster = "c"
[[node]]
name = "n1"
links = ["10.0.0.1"]
[node.bmc]
address = "10.0.9.1"
user = "u"
password = "sealed:p"
[[node]]
name = "n3"
links = ["10.0.0.3"]
[node.fence]
agent = "fence_redfish"
options = { ip = "10.0.9.3", ipport = 8443 }
[[node]]
name = "n2"
links = ["10.0.0.2"]
[node.fence]
agent = "` + agent + `"
options = { ` + options + " }\n"
}

// A new document is refused. A stored one opens, and may be changed in other places.
func TestDevicesThatFailInAFence(t *testing.T) {
	for _, c := range []struct{ agent, options, want string }{
		{"fence_ipmilan", `ip = "10.0.9.2", delay = 0, power_wait = 4, missing_as_off = false`, ""},
		{"fence_ipmilan", `ip = "10.0.9.2", delay = 15`, "the option delay postpones"},
		{"fence_ipmilan", `ip = "10.0.9.2", power_wait = 10`, "sleep for 10s"},
		{"fence_apc", `ip = "10.0.9.2", plug = "1,2", power-wait = 5`, "sleep for 10s"},
		{"fence_ipmilan", `ip = "10.0.9.2", privlvl = "user"`, "privilege operator"},
		{"fence_virsh", `ip = "10.0.9.2", plug = "n2", missing_as_off = true`, "if its name is wrong"},
		{"fence_virsh", `ip = "10.0.9.2", plug = "n2", missing_as_off = "0"`, "if its name is wrong"},
		{"fence_azure_arm", `plug = "n2", msi = true`, ""},
		{"fence_azure_arm", `plug = "n2", network_fencing = true`, "while it runs"},
		{"fence_azure_arm", `plug = "n2", network-fencing = true`, "while it runs"},
		{"fence_skalar", `ip = "10.0.9.2", graceful = true`, "requests a shutdown"},
		{"fence_gce", `plug = "n2", baremetalsolution = true`, "always reports"},
		{"fence_crosslink", `crosscableip = "10.0.8.2"`, "does not cut"},
		{"fence_redfish", `username = "u"`, "need the device's address"},
		{"fence_redfish", `plug = "10.0.9.2", port_as_ip = true`, ""},
		{"fence_redfish", `ip = "10.0.9.256"`, "not an IPv4 address"},
		{"fence_redfish", `ip = "https://bmc2"`, "is a URL"},
		{"fence_redfish", `ip = "bmc2:https"`, "must be a number"},
		{"fence_redfish", `ip = "[2001:db8::2]"`, ""},
		{"fence_redfish", `ip = "10.0.9.1"`, "the BMC of node n1"},
		{"fence_ipmilan", `ip = "10.0.9.1", target = "0x82"`, ""},
		{"fence_redfish", `ip = "10.0.9.3:8443"`, "already used by node n3"},
	} {
		text := withDevice(c.agent, c.options)
		_, err := Parse(text, Options{UserInput: true})
		if (err != nil) != (c.want != "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s %s: %v, want %q", c.agent, c.options, err, c.want)
		}
		if _, err := Parse(text, Options{Sealed: true}); err != nil {
			t.Errorf("%s %s as a stored document: %v", c.agent, c.options, err)
		}
		if _, _, err := ParseChange("# changed\n"+text, text, Options{}); err != nil {
			t.Errorf("%s %s after another change: %v", c.agent, c.options, err)
		}
	}
}

func TestSecretsOfAnyAgent(t *testing.T) {
	for option, isSecret := range map[string]bool{
		`api_token = "hush"`: true, `client-secret = "hush"`: true, `authPassword = "hush"`: true, `app_key = "hush"`: true,
		`proxy = "http://u:hush@proxy"`: true, `community = "hush"`: true,
		`token_file = "/hush"`: false, `password_script = "/hush"`: false, `tlskey = "/hush"`: false, `proxy = "http://hush"`: false,
	} {
		text := withDevice("fence_hetzner_cloud", option)
		spec, err := Parse(text, Options{Sealed: !strings.HasPrefix(option, "community")}) // earlier versions stored the others in plain text
		if err != nil {
			t.Fatalf("%s: %v", option, err)
		}
		hidden, _ := HidePasswords(text)
		sealed, _ := SealPasswords(text, func(string) (string, error) { return "x", nil })
		for what, shown := range map[string]string{"hidden": hidden, "sealed": sealed, "effective": EffectiveDocument(spec)} {
			if strings.Contains(shown, "hush") == isSecret {
				t.Errorf("%s in the %s document:\n%s", option, what, shown)
			}
		}
	}
	if _, err := Parse(withDevice("fence_hetzner_cloud", `api_token = "`+hiddenText+`"`), Options{UserInput: true}); err == nil {
		t.Error("a hidden token is accepted as the token")
	}
}

func TestNeverSuspended(t *testing.T) {
	spec, err := Parse(withDevice("fence_virsh", `ip = "kvm", plug = "n2"`)+"never_suspended = true\n", Options{UserInput: true})
	if err != nil {
		t.Fatal(err)
	}
	if spec.Node("n2").BMC.Devices[0].OffMayBeSuspended() || !strings.Contains(EffectiveDocument(spec), "never_suspended = true") {
		t.Errorf("the setting is missing:\n%s", EffectiveDocument(spec))
	}
}
