package install

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

func eveningPlan() plan {
	return plan{
		cluster: "evening",
		node: core.NodeSpec{
			Name: "n1", Links: []netip.Addr{netip.MustParseAddr("10.3.0.1"), netip.MustParseAddr("10.4.0.1")},
			BMC: &core.BMCSpec{Address: "10.4.0.101", User: "keepone", Password: "a \"b\"", CipherSuite: 17},
		},
		service: &core.ServiceSpec{
			Name:   "one",
			Volume: core.VolumeSpec{Pool: "vms", Image: "one", FS: "ext4", Mapper: "krbd"},
			Network: core.NetworkSpec{
				Bridge: "br0", Addresses: []netip.Prefix{netip.MustParsePrefix("10.3.0.50/24")}, Gateway: netip.MustParseAddr("10.3.0.254"),
			},
			Probes: []core.ProbeSpec{firstProbe},
		},
	}
}

const eveningDocument = `cluster = "evening"                # your answer
manager = "keepone"
power_on = true                    # once, after keepone has powered off a silent machine

# Each node has a section like this. links are its addresses for heartbeats.
[[node]]
name = "n1"                        # host name
links = ["10.3.0.1", "10.4.0.1"]   # your answer
[node.bmc]
address = "10.4.0.101"
user = "keepone"
password = "a \"b\""
cipher_suite = 17

# The front-end: a container that runs on one node at a time.
[[service]]
name = "one"
[service.volume]
# a source that is much too long for the line of its value, so that it has one of its own
pool = "vms"
image = "one"
fs = "ext4"
mapper = "krbd"
[service.network]
bridge = "br0"
addresses = ["10.3.0.50/24"]
gateway = "10.3.0.254"
[[service.probe]]
kind = "tcp"
port = 2633
action = "warn"                    # until OpenNebula responds: keepone then replaces this probe
`

func TestDocumentOfAnswers(t *testing.T) {
	text := eveningPlan().document(map[string]string{
		"cluster": "your answer", "name": "host name", "links": "your answer",
		"ceph-pool": "a source that is much too long for the line of its value, so that it has\none of its own",
	})
	if _, got, _ := strings.Cut(text, "can read them.\n"); got != eveningDocument {
		t.Errorf("got\n%s", text)
	}
}

// TestEarlierAnswers: a document becomes proposals only if the questions cover all of it.
func TestEarlierAnswers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.toml")
	if earlier, err := earlierAnswers(path); earlier != nil || err != nil {
		t.Errorf("without a document: %v, %v", earlier, err)
	}
	alone, withPassword := eveningPlan(), eveningPlan()
	alone.service, alone.node.BMC = nil, nil
	withPassword.service.Backup.Place.To = "/mnt/nas"
	withPassword.node.BMC.Password = "sealed:AAAA"
	for name, c := range map[string]struct {
		text string
		want map[string]string // nil: refused
	}{
		"a service": {eveningPlan().document(nil), map[string]string{
			"cluster": "evening", "name": "n1", "links": "10.3.0.1, 10.4.0.1", "bmc-address": "10.4.0.101", "bmc-user": "keepone", "bmc-password": `a "b"`,
			"service": "one", "ceph-pool": "vms", "image": "one", "mapper": "krbd", "bridge": "br0", "address": "10.3.0.50/24", "gateway": "10.3.0.254",
			"backup": "later",
		}},
		"no service": {alone.document(nil), map[string]string{"cluster": "evening", "name": "n1", "links": "10.3.0.1, 10.4.0.1", "service": "none"}},
		"passwords": {withPassword.document(nil), map[string]string{
			"cluster": "evening", "name": "n1", "links": "10.3.0.1, 10.4.0.1", "bmc-address": "10.4.0.101", "bmc-user": "keepone",
			"service": "one", "ceph-pool": "vms", "image": "one", "mapper": "krbd", "bridge": "br0", "address": "10.3.0.50/24", "gateway": "10.3.0.254",
			"backup": "/mnt/nas",
		}},
		"another setting":  {eveningPlan().document(nil) + "interval = \"5s\"\n", nil},
		"two nodes":        {eveningPlan().document(nil) + "[[node]]\nname = \"n2\"\nlinks = [\"10.3.0.2\", \"10.4.0.2\"]\n", nil},
		"a second probe":   {eveningPlan().document(nil) + "[[service.probe]]\nkind = \"tcp\"\nport = 1\n", nil},
		"a damaged one":    {"cluster = ", nil},
		"only the comment": {"# mine\n", nil},
	} {
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		earlier, err := earlierAnswers(path)
		if !maps.Equal(earlier, c.want) || (err == nil) != (c.want != nil) {
			t.Errorf("%s: %v, %v", name, earlier, err)
		}
		for key := range earlier {
			if !slices.Contains(initKeys(), key) {
				t.Errorf("an answers file may not have %s", key)
			}
		}
	}
}

func TestAddressOfFrontEnd(t *testing.T) {
	f := &firstNode{plan: eveningPlan(), monitors: []string{"10.3.0.2"}}
	own := []netip.Prefix{netip.MustParsePrefix("10.3.0.1/24")}
	for text, want := range map[string]string{
		"10.3.0.50":     "",
		"10.3.0.50/24":  "",
		"10.9.0.50/16":  "", // a network in which the node has no address
		"10.9.0.50":     "is not in the bridge's network, 10.3.0.1/24",
		"front":         "front is not an IP address",
		"10.3.0.0":      "the address of the whole network",
		"10.3.0.255":    "the address of the whole network",
		"10.3.0.1":      "the address of this node",
		"10.4.0.1/24":   "the address of this node",
		"10.3.0.254":    "the address of the gateway",
		"10.4.0.101/24": "the address of this node's BMC",
		"10.3.0.2":      "the address of a Ceph monitor", // often a node that joins later
	} {
		address, err := withPrefix(text, own)
		if err == nil {
			err = f.addressProblem(address, own, netip.MustParseAddr("10.3.0.254"))
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	if _, err := withPrefix("10.3.0.50", nil); err == nil || !strings.Contains(err.Error(), "such as 10.3.0.50/24") {
		t.Errorf("without a network: %v", err)
	}
}

func TestCephAnswers(t *testing.T) {
	f := &firstNode{ceph: cephPlan{pools: []cephcli.Pool{{Name: "rbd", Uses: []string{"rbd"}}, {Name: "files", Uses: []string{"cephfs"}}, {Name: "new"}}}}
	for name, want := range map[string]bool{"rbd": true, "new": true, "files": false, "missing": false, "a b": false, "": false} {
		if err := f.checkPool(name); (err == nil) != want {
			t.Errorf("pool %q: %v", name, err)
		}
	}
	f.ceph.isAdmin = true
	if err := f.checkPool("missing"); err != nil {
		t.Errorf("the administrator can create a pool: %v", err)
	}
	for text, want := range map[string]bool{"10.3.0.1, 10.3.0.2:6789": true, "mon-a.example": true, "[fd00::1]:6789": true, " ,": false, "a\nkey=b": false, "a;b": false} {
		if _, err := monitorHosts(text); (err == nil) != want {
			t.Errorf("monitors %q: %v", text, err)
		}
	}
}

// TestProblemsNow has the answers of a doctor on a cluster that init has just created.
func TestProblemsNow(t *testing.T) {
	lost := api.Check{Node: "n1", What: "storage of one", Text: "Ceph refuses the key of client.keepone"}
	missing := api.Check{Node: "n1", What: "storage of two", Text: "not found", Needs: api.NeedsImage}
	found := api.Doctor{Checks: []api.Check{
		{What: "quorum", OK: true, Text: "n1 leads"},
		{Node: "n1", What: "BMC", Text: "no other node has tried it yet", Needs: api.NeedsOtherNode},
		missing,
		lost,
	}}
	if got := problemsNow(found, true); !slices.Equal(got, []api.Check{lost}) {
		t.Errorf("%+v", got)
	}
	if got := problemsNow(found, false); !slices.Equal(got, []api.Check{missing, lost}) {
		t.Errorf("without a known pool: %+v", got)
	}
}

// newFirstNode returns an init whose files are in dir. It starts no units.
func newFirstNode(c *console.Console, dir string) (*firstNode, error) {
	c.NodeFile = filepath.Join(dir, "node.toml")
	f := &firstNode{c: c, startUnits: func(context.Context, *console.Console) (bool, error) { return false, nil }}
	if err := f.prepare("", NodeOptions{Name: "n1", Links: []string{"127.0.0.1"}}); err != nil {
		return nil, err
	}
	f.node.DataDir = filepath.Join(dir, "data")
	return f, nil
}

// answerQuestions runs an init whose files are in dir at a terminal. It returns what the terminal
// shows.
func answerQuestions(t *testing.T, dir string, run func(*firstNode) error, answers map[string]string) (string, error) {
	t.Helper()
	return consoletest.Converse(t, func(c *console.Console) error {
		f, err := newFirstNode(c, dir)
		if err != nil {
			return err
		}
		return run(f)
	}, answers)
}

// TestInitByTyping creates a cluster of one node. The first try fails, and the second one proposes
// its answers.
func TestInitByTyping(t *testing.T) {
	dir := t.TempDir()
	run := func(f *firstNode) error { return f.run(t.Context()) }
	blocked := filepath.Join(dir, "data")
	if err := os.WriteFile(blocked, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	screen, err := answerQuestions(t, dir, run, map[string]string{"Name of the cluster": "evening", "front-end's service": "none", "Type yes": "yes"})
	if err == nil || !strings.Contains(err.Error(), "run `keepone init` again") {
		t.Fatalf("with a file in place of the data directory: %v\n%s", err, screen)
	}
	if err := os.Remove(blocked); err != nil {
		t.Fatal(err)
	}
	first, err := os.ReadFile(filepath.Join(dir, "cluster.toml"))
	if err != nil || !strings.Contains(string(first), clearNote) || strings.Contains(string(first), sealedNote) {
		t.Fatalf("the document of an interrupted init does not say that its passwords are in clear: %v\n%s", err, first)
	}

	screen, err = answerQuestions(t, dir, run, map[string]string{"Type yes": "no"})
	if !errors.Is(err, console.ErrNotConfirmed) || !strings.Contains(screen, "[evening] (your earlier answer)") {
		t.Errorf("not confirmed: %v\n%s", err, screen)
	}
	if _, err := os.Stat(blocked); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an init that was not confirmed changed something: %v", err)
	}

	screen, err = answerQuestions(t, dir, run, map[string]string{"Type yes": "yes"})
	if err != nil || !strings.Contains(screen, "Next steps:\n  1. Add at least two other nodes") {
		t.Fatalf("%v\n%s", err, screen)
	}
	text, err := os.ReadFile(filepath.Join(dir, "cluster.toml"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), sealedNote) || strings.Contains(string(text), clearNote) {
		t.Errorf("the note about passwords is wrong:\n%s", text)
	}
	was, errWas := config.Parse(string(first), config.Options{})
	spec, err := config.Parse(string(text), config.Options{UserInput: true})
	if err != nil || errWas != nil || spec.Cluster != "evening" || was.Cluster != spec.Cluster || spec.Nodes[0].Name != "n1" {
		t.Errorf("%+v, %v, %v", spec, err, errWas)
	}
	for path, mode := range map[string]fs.FileMode{"cluster.toml": 0o600, "node.toml": 0o644, "data/founding.toml": 0o600} {
		if info, err := os.Stat(filepath.Join(dir, path)); err != nil || info.Mode() != mode {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}

	resume := func(f *firstNode) error { return f.resume(t.Context()) }
	if screen, err = answerQuestions(t, dir, resume, map[string]string{"Type yes": "yes"}); err != nil || !strings.Contains(screen, "has created the cluster evening") {
		t.Errorf("continue before keepone has started: %v\n%s", err, screen)
	}
	if err := os.Remove(filepath.Join(dir, "data", config.FirstDocumentFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := answerQuestions(t, dir, resume, nil); err == nil || !strings.Contains(err.Error(), "already a member of a cluster") {
		t.Errorf("on a member: %v", err)
	}
}

// TestInitWithoutCeph: a node without Ceph's configuration and key gets a cluster with a service.
// The last step is then to connect Ceph.
func TestInitWithoutCeph(t *testing.T) {
	dir := t.TempDir()
	conf := filepath.Join(dir, "ceph", "ceph.conf")
	run := func(f *firstNode) error {
		f.node.Ceph.Conf, f.node.Ceph.Keyring = conf, filepath.Join(dir, "ceph", "keyring")
		f.a.Given["bridge"] = "no-such-bridge" // its network is not known
		return f.run(t.Context())
	}
	screen, err := answerQuestions(t, dir, run, map[string]string{
		"Ceph's monitors": "10.3.0.1, 10.3.0.2", "Key of client.admin": "later", "Ceph pool": "vms", "Address of the front-end": "10.3.0.50/24", "Type yes": "yes",
	})
	if err != nil || !strings.Contains(screen, "Next steps:\n  1. Connect Ceph.") {
		t.Fatalf("%v\n%s", err, screen)
	}
	if text, err := os.ReadFile(conf); err != nil || !strings.Contains(string(text), "\nmon_host = 10.3.0.1,10.3.0.2\n") {
		t.Errorf("ceph.conf: %q, %v", text, err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "cluster.toml"))
	if err != nil {
		t.Fatal(err)
	}
	spec, err := config.Parse(string(text), config.Options{UserInput: true})
	if err != nil || len(spec.Services) != 1 || spec.Services[0].Volume.Pool != "vms" || spec.Services[0].Network.Gateway.IsValid() {
		t.Errorf("%+v, %v", spec, err)
	}
}

// TestExampleAnswers: the example in the package has every answer about Ceph and the service.
func TestExampleAnswers(t *testing.T) {
	c := &console.Console{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}
	path := "../../packaging/deb/answers.toml"
	a, err := dialogue.New(c, path, initKeys())
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{"links": "10.0.0.1,10.1.0.1", "address": "10.0.0.50", "ceph-pool": "keepone"} {
		if a.Given[key] != want {
			t.Errorf("%s = %q, want %q", key, a.Given[key], want)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range append([]string{"cluster"}, serviceKeys...) {
		if key == "oneadmin-password" { // accepted only for existing files
			continue
		}
		if !strings.Contains(string(text), "\n"+key+" = ") && !strings.Contains(string(text), "\n# "+key+" = ") {
			t.Errorf("%s is missing", key)
		}
	}
}

// youngDaemon is keeponed of a cluster that init has just created.
type youngDaemon struct{}

func (youngDaemon) Call(_ context.Context, method string, _ any, _ func(json.RawMessage), answer any) error {
	text, ok := map[string]string{
		api.MethodDoctor: `{"Checks": [{"Node": "n1", "What": "BMC", "Text": "no other node has tried it yet", "Needs": "other-node"}, {"Node": "n1", "What": "NTP", "Text": "does not synchronise its clock"}]}`,
		api.MethodToken:  `{"Token": "t", "Invitation": "10.3.0.1/7480/t"}`,
	}[method]
	if !ok {
		return errors.New("not served")
	}
	return json.Unmarshal([]byte(text), answer)
}

// TestStartOfNewCluster: the operator sees what is wrong, and the command for the next node. A log
// does not get that.
func TestStartOfNewCluster(t *testing.T) {
	for asks, want := range map[bool]string{true: "       keepone join 10.3.0.1/7480/t\n", false: "       keepone node add\n"} {
		var out strings.Builder
		c := &console.Console{Out: &out, Err: &out, Daemon: youngDaemon{}}
		f := &firstNode{
			c: c, a: &dialogue.Answers{Console: c, Asks: asks, Given: map[string]string{"other-nodes": ""}},
			startUnits: func(context.Context, *console.Console) (bool, error) { return true, nil },
		}
		if err := f.start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); !strings.Contains(text, want) || !strings.Contains(text, "  - NTP: does not synchronise its clock.\n") || strings.Contains(text, "BMC") {
			t.Errorf("at a terminal %t:\n%s", asks, text)
		}
	}
}
