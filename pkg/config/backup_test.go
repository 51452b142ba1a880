package config

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

const withRestic = `cluster = "garage"
[[node]]
name = "n1"
links = ["10.0.0.1"]
[[node]]
name = "n2"
links = ["10.0.0.2"]
[[node]]
name = "n3"
links = ["10.0.0.3"]
[[service]]
name = "one"
[service.volume]
pool = "rbd"
image = "one"
[service.network]
bridge = "br0"
addresses = ["10.0.0.9/24"]
[[service.probe]]
kind = "tcp"
port = 80
[service.backup]
to = "restic:rest:https://keepone:hunter2@nas:8000/one" # the attic
password_file = "/etc/keepone/restic"
environment = """
AWS_ACCESS_KEY_ID=keepone
AWS_SECRET_ACCESS_KEY=hunter3
"""
`

// reversible seals with characters of base64 that have a meaning in an address.
func reversible(password string) (string, error) {
	return base64.StdEncoding.EncodeToString([]byte("\xfb\xff\xbf" + password)), nil
}

func unsealReversible(sealed string) (string, error) {
	plain, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(sealed, SealedPrefix))
	return strings.TrimPrefix(string(plain), "\xfb\xff\xbf"), err
}

// TestSealPlace: the password in the address of a repository and the keys of a store are sealed, shown
// nowhere, and there again when a backup is made.
func TestSealPlace(t *testing.T) {
	parse := func(text string, sealed bool) core.Spec {
		t.Helper()
		spec, err := Parse(text, Options{File: "c.toml", Sealed: sealed})
		if err != nil {
			t.Fatal(err)
		}
		return spec
	}
	plain := parse(withRestic, false).Services[0].Backup.Place
	text, err := SealPasswords(withRestic, reversible)
	if err != nil || strings.Contains(text, "hunter") || !strings.Contains(text, `@nas:8000/one" # the attic`) {
		t.Fatalf("%v:\n%s", err, text)
	}
	spec := parse(text, true)
	position := spec.Services[0].Backup.Place
	if opened, err := OpenPlace(position, unsealReversible); err != nil || opened != plain {
		t.Errorf("opened %+v, want %+v: %v", opened, plain, err)
	}
	if err := CheckSealed(text, unsealReversible); err != nil {
		t.Error(err)
	}
	if err := CheckSealed(text, func(string) (string, error) { return "", errors.New("another key") }); err == nil || strings.Count(err.Error(), "another cluster") != 2 {
		t.Errorf("sealed by another cluster: %v", err)
	}
	hidden, err := HidePasswords(withRestic)
	if _, parsed := Parse(hidden, Options{File: "c.toml"}); err != nil || parsed == nil || !strings.Contains(parsed.Error(), "hidden") {
		t.Errorf("a document with hidden passwords is accepted: %v, %v", err, parsed)
	}
	other := parse(strings.Replace(withRestic, "hunter2", "hunter4", 1), false)
	changes := fmt.Sprint(Diff(parse(withRestic, false), other))
	if !strings.Contains(changes, "password of the backup destination changed") {
		t.Errorf("changes %s", changes)
	}
	for what, shown := range map[string]string{
		"document": hidden, "effective document": EffectiveDocument(parse(withRestic, false)), "place": fmt.Sprint(plain), "changes": changes,
	} {
		if strings.Contains(shown, "hunter") {
			t.Errorf("%s has a password:\n%s", what, shown)
		}
	}
}

func TestEnvironmentProblem(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "A=b\n\nB_2=c=d\n": "", SealedPrefix + "abc": "", "A=b\nhunter2": "line 2 must be NAME=VALUE", "export A=hunter2": "line 1 must be", "RESTIC_PASSWORD=hunter2": "set by the keys",
	} {
		if got := environmentProblem(text); !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "hunter2") {
			t.Errorf("%q: %q", text, got)
		}
	}
}
