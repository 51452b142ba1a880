package config

import (
	"regexp"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestEveryDefaultIsShown: `keepone config show` omits only the keys for which there is no default.
func TestEveryDefaultIsShown(t *testing.T) {
	spec, err := Parse(`cluster = "c"
manager = "pacemaker"
[[power.ups]]
name = "ups"
address = "10.0.0.5"
[[notify]]
name = "phone"
url = "ntfy://a/b"
[[node]]
name = "a"
links = ["10.0.0.1"]
bmc = { address = "10.0.9.1", user = "u", password = "p" }
fence = [{ agent = "fence_apc", options = { ip = "10.0.9.2", plug = "1" } }]
[[service]]
name = "one"
volume = { pool = "keepone", image = "one", cache = { volume_group = "ssd", size = "1G" } }
network = { bridge = "br0", addresses = ["10.0.0.10/24"] }
backup = { to = "/mnt" }
probe = [{ kind = "http", port = 80 }]
`, Options{})
	if err != nil {
		t.Fatal(err)
	}
	spec.Services[0].Shares = []core.ShareSpec{{Mount: "/srv", Path: "/srv"}}
	described := regexp.MustCompile(`(?m)^# (\w+): `)
	shown := strings.Join(keyLines(described.ReplaceAllString(EffectiveDocument(spec), "$1 = ")), "\n")
	for _, table := range documentReference() {
		for _, k := range table.keys {
			key := joinPath(table.table, k.key)
			hasDefault := k.byDefault != isNone && k.byDefault != isRequired
			isShownAsOthers := key == "fencing.policy" // as require and proofs
			if hasDefault && !isShownAsOthers && !strings.Contains("\n"+shown, "\n"+key+" = ") {
				t.Errorf("%s is missing, whose default is %s", key, k.byDefault)
			}
		}
	}
}
