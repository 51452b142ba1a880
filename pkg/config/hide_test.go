package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

const probeWithPassword = `# password = "FormerPassw0rd"
[[service.probe]] # HeaderPassw0rd
kind = "exec" # was LinePassw0rd
command = [ # FirstPassw0rd
  # SecondPassw0rd
  "/bin/check#1", # ThirdPassw0rd
  "-pDatabasePassw0rd"
  # FourthPassw0rd
]
# LastPassw0rd`

func parseStored(t *testing.T, text string) core.Spec {
	t.Helper()
	spec, err := Parse(text, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

func TestArgumentsAndCommentsAreHidden(t *testing.T) {
	for _, newline := range []string{"\n", "\r\n"} {
		text := strings.ReplaceAll(goodDocument(t)+probeWithPassword, "\n", newline)
		spec := parseStored(t, text)
		hidden, err := HidePasswords(text)
		if err != nil {
			t.Fatal(err)
		}
		added := fmt.Sprint(Diff(parseStored(t, goodDocument(t)), spec))
		for what, shown := range map[string]string{"document": hidden, "settings": EffectiveDocument(spec), "changes": added} {
			if strings.Contains(shown, "Passw0rd") || !strings.Contains(shown, "/bin/check#1") {
				t.Errorf("the %s must name only the program:\n%s", what, shown)
			}
		}
		if probes := parseStored(t, hidden).Services[0].Probes; len(probes) != 2 {
			t.Errorf("the hidden document has the probes %v", probes)
		}
	}
}

func TestArgumentsOfAPasswordScriptAreHidden(t *testing.T) {
	text := goodDocument(t) + `[[host]]
name = "kvm9"
[host.fence]
agent = "fence_redfish"
options = { ip = "10.0.9.9", password_script = "/bin/echo Passw0rd" }
`
	hidden, err := HidePasswords(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, shown := range []string{hidden, EffectiveDocument(parseStored(t, text))} {
		if !strings.Contains(shown, `"/bin/echo (hidden)"`) {
			t.Errorf("it must name only the program:\n%s", shown)
		}
	}
	_, err = Parse(strings.Replace(text, "Passw0rd", "(hidden)", 1), Options{UserInput: true})
	if err == nil || !strings.Contains(err.Error(), "the passwords are hidden") {
		t.Errorf("the hidden script is applied: %v", err)
	}
}

func TestChangedArgumentsAreReported(t *testing.T) {
	old := goodDocument(t) + probeWithPassword
	changes := Diff(parseStored(t, old), parseStored(t, strings.Replace(old, "-pDatabase", "-pNew", 1)))
	if len(changes) != 1 || changes[0].Text != "service front: arguments of probe exec:/bin/check#1 changed" {
		t.Errorf("changes %v", changes)
	}
}

func TestCommandMustBeComplete(t *testing.T) {
	for command, want := range map[string]string{
		`["/bin/check", "(hidden)"]`: "the passwords are hidden in this file",
		`["/bin/check -pPassw0rd"]`:  "must be only the program",
	} {
		text := goodDocument(t) + "[[service.probe]]\nkind = \"exec\"\ncommand = " + command + "\n"
		_, err := Parse(text, Options{UserInput: true})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "Passw0rd") {
			t.Errorf("%s: %v", command, err)
		}
		if hidden, err := HidePasswords(text); err != nil || strings.Contains(hidden, "Passw0rd") {
			t.Errorf("%s, when it is stored: %v\n%s", command, err, hidden)
		}
	}
}

func TestLimitsApplyOnlyToNewValues(t *testing.T) {
	var addresses []string
	for i := range maxAddresses + 1 {
		addresses = append(addresses, fmt.Sprintf(`"fd00::%x/64"`, i+1))
	}
	good := goodDocument(t)
	const lastAddresses = "addresses = ["
	for want, text := range map[string]string{
		"has more than 64 addresses":                   strings.Replace(good, lastAddresses, lastAddresses+strings.Join(addresses, ", ")+", ", 1),
		"service.volume.image is longer than 255":      strings.Replace(good, `image = "`, `image = "`+strings.Repeat("i", maxName), 1),
		"user is longer than 255":                      strings.Replace(good, `user = "`, `user = "`+strings.Repeat("u", maxName), 1),
		"service.probe.path is longer than 4096 bytes": good + "[[service.probe]]\nkind = \"http\"\nport = 80\npath = \"/" + strings.Repeat("p", maxValue) + "\"\n",
	} {
		if _, _, err := ParseChange(text, good, Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %.300v", want, err)
		}
		if _, _, err := ParseChange(text+"# edited\n", text, Options{}); err != nil {
			t.Errorf("a stored document can't be changed: %.300v", err)
		}
	}
}
