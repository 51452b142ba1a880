package adopt

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// zoneSSH runs a command in the folder of the server that is its destination. The file down makes the server
// unreachable, and the file cut breaks the connection before ("move-") or after ("move+") a command of old.sh. oned
// responds with the file that is named after the method. The file on-pause is what happens while the server stops.
const zoneSSH = `#!/bin/sh
tunnel=
while [ "$1" != -- ]; do
	[ "$1" != -W ] || tunnel=yes
	shift
done
export FAKE="$ZONE/${2#root@}"
[ -d "$FAKE" ] && [ ! -e "$FAKE/down" ] || { echo "No route to host" >&2; exit 255; }
if [ "$tunnel" ]; then
	while read -r name value && [ "$value" ]; do [ "$name" != Content-Length: ] || length=${value%?}; done
	method=$(head -c "$length" | sed 's/.*<methodName>//; s/<.*//')
	[ -e "$FAKE/active/opennebula.service" ] || exit 255
	printf 'HTTP/1.0 200 OK\r\n\r\n<methodResponse><params><param><value><array><data><value><boolean>1</boolean></value><value><string><![CDATA['
	cat "$FAKE/$method"
	echo ']]></string></value></data></array></value></param></params></methodResponse>'
	exit
fi
command=$(printf %s "$3" | sed -n "s/.*old.sh' '\([a-z]*\)'.*/\1/p")
cut=$(cat "$FAKE/cut" 2>/dev/null)
[ "$cut" != "$command-" ] || exit 255
[ "$command" != pause ] || [ ! -e "$FAKE/on-pause" ] || . "$FAKE/on-pause"
eval "$(printf %s "$3" | sed "s#/etc/keepone-adopt#$FAKE&#g; s#/etc/one/#$FAKE&#; s#/var/lib/one/#$FAKE/#; s#'sh' '-s'#cat $FAKE/inspection#")"
code=$?
[ "$cut" != "$command+" ] || exit 255
exit $code
`

// fakeIP keeps the addresses of a server as files. Its device does not exist, so that old.sh changes no setting of the kernel.
const fakeIP = `#!/bin/sh
case "$1 $2" in
"-o address") [ ! -e "$FAKE/$5" ] || echo "2: no-such-device inet $5/24 scope global" ;;
"address delete") rm "$FAKE/${3%/*}" ;;
"address replace") : >"$FAKE/${3%/*}" ;;
esac
`

const floatingAddress = "10.77.0.51"

const zoneConf = `# SERVER_ID = -1 is for a single front-end.
DB = [ BACKEND = "mysql", SERVER = "localhost", PASSWD = "a#b]" ]
FEDERATION = [
    MODE      = "STANDALONE",
    ZONE_ID   = 0,
    SERVER_ID = %d,
    MASTER_ONED = ""
]
# RAFT_LEADER_HOOK = [ COMMAND = "raft/vip.sh", ARGUMENTS = "leader eth9 10.9.9.9/24" ]
RAFT_LEADER_HOOK = [
    COMMAND = "raft/vip.sh", # [sic]
    ARGUMENTS = "leader eth0 10.77.0.51/24"
]
RAFT_FOLLOWER_HOOK = [ COMMAND = "raft/vip.sh", ARGUMENTS = "follower eth0 10.77.0.51/24" ] PORT = 2633
`

// fakeZone has the servers fe0, fe1 and fe2. fe1 leads them in term 5.
type fakeZone struct {
	t       *testing.T
	servers []oldMachine
}

func newFakeZone(t *testing.T) fakeZone {
	t.Helper()
	z := fakeZone{t: t}
	folder := t.TempDir()
	inspection, err := os.ReadFile("testdata/debian12.txt")
	if err != nil {
		t.Fatal(err)
	}
	for id := range 3 {
		m := newOldMachine(t)
		z.servers = append(z.servers, m)
		if err := errors.Join(os.Symlink(m.root, filepath.Join(folder, fmt.Sprint("fe", id))), os.Mkdir(m.root+"/etc/one", 0o755), os.Mkdir(m.root+"/.one", 0o755)); err != nil {
			t.Fatal(err)
		}
		m.write("bin/ssh", zoneSSH)
		m.write("bin/ip", fakeIP)
		m.write("bin/sync", "#!/bin/sh\n") // these servers never lose power
		m.write(".one/one_auth", "oneadmin:secret\n")
		m.write("etc/one/oned.conf", fmt.Sprintf(zoneConf, id))
		m.write("one.system.version", "7.4.0")
		m.write("one.hostpool.info", "<HOST_POOL><HOST><ID>0</ID><NAME>10.77.0.7</NAME></HOST></HOST_POOL>")
		m.write("one.zone.info", zoneInfo(0, 1, 2))
		m.write("inspection", strings.NewReplacer(
			"== host\nold", fmt.Sprint("== host\nfe", id), "SERVER_ID     = -1", fmt.Sprint("SERVER_ID = ", id), "10.77.0.60", fmt.Sprint("10.77.0.6", id), floatingAddress, "10.77.0.99",
			"== ports", "== unit files\nopennebula.service enabled\nopennebula-flow.service disabled\nopennebula-form.service masked\n== ports",
		).Replace(string(inspection)))
		z.report(id, follower, 5, 5)
	}
	z.report(1, raftLeader, 5, 5)
	z.edit(1, "inspection", "== units\n", "== units\nopennebula-flow.service\n")
	z.servers[1].write(floatingAddress, "")
	t.Setenv("ZONE", folder)
	t.Setenv("PATH", z.servers[0].root+"/bin:"+os.Getenv("PATH"))
	return z
}

const follower = 2

func zoneInfo(ids ...int) string {
	var servers string
	for _, id := range ids {
		servers += fmt.Sprintf("<SERVER><ENDPOINT>http://fe%d:2633/RPC2</ENDPOINT><ID>%[1]d</ID><NAME>server-%[1]d</NAME></SERVER>", id)
	}
	return "<ZONE><ID>0</ID><SERVER_POOL>" + servers + "</SERVER_POOL></ZONE>"
}

func statusText(id, state, term, logTerm int) string {
	return fmt.Sprintf("<RAFT><SERVER_ID>%d</SERVER_ID><STATE>%d</STATE><TERM>%d</TERM><LOG_INDEX>90</LOG_INDEX><LOG_TERM>%d</LOG_TERM></RAFT>", id, state, term, logTerm)
}

func (z fakeZone) report(id, state, term, logTerm int) {
	z.servers[id].write("one.zone.raftstatus", statusText(id, state, term, logTerm))
}

func (z fakeZone) edit(id int, path, old, with string) {
	z.t.Helper()
	text, err := os.ReadFile(filepath.Join(z.servers[id].root, path))
	if err != nil || !strings.Contains(string(text), old) {
		z.t.Fatalf("%s has no %q: %v", path, old, err)
	}
	z.servers[id].write(path, strings.ReplaceAll(string(text), old, with))
}

func (m oldMachine) has(path string) bool {
	_, err := os.Stat(filepath.Join(m.root, path))
	return err == nil
}

// run runs commands of old.sh on a server.
func (z fakeZone) run(id int, commands ...string) {
	z.t.Helper()
	for _, command := range commands {
		if code, out := z.servers[id].run(command); code != 0 {
			z.t.Fatalf("%s on server %d: %s", command, id, out)
		}
	}
}

func (z fakeZone) running() (ids []int) {
	for id, m := range z.servers {
		if m.serves() {
			ids = append(ids, id)
		}
	}
	return ids
}

// zoneCluster is a Cluster that checks at each start that no server of the zone can start again.
type zoneCluster struct {
	*fakeCluster
	zone fakeZone
}

func (c zoneCluster) Start(ctx context.Context) error {
	for id, m := range c.zone.servers {
		if !m.moved() || m.serves() {
			c.t.Errorf("keepone's front-end starts although server %d can run", id)
		}
	}
	_ = c.fakeCluster.Start(ctx)
	return errors.New("the test has no front-end to compare")
}

// adoption returns an adoption at a step, after these commands on each server.
func (z fakeZone) adoption(step Step, commands ...string) (*Adoption, *fakeCluster) {
	z.t.Helper()
	zone := &Zone{Source: 1}
	for id := range z.servers {
		z.run(id, append([]string{"install 1a opennebula.service mariadb.service -- " + floatingAddress + " -- " + floatingAddress}, commands...)...)
		zone.Servers = append(zone.Servers, Server{id, fmt.Sprint("server-", id), fmt.Sprint("root@fe", id)})
	}
	cluster := &fakeCluster{t: z.t, old: z.servers[1], resumes: true}
	a := &Adoption{Record: Record{ID: "1a", Target: "root@fe0", Service: "one", Zone: zone}, Dir: z.t.TempDir(), Cluster: zoneCluster{cluster, z}, Say: z.t.Logf}
	if err := a.enter(step); err != nil {
		z.t.Fatal(err)
	}
	return a, cluster
}

// plan inspects the zone through fe0.
func (z fakeZone) plan(address string, targets map[string]string) (Front, Plan) {
	z.t.Helper()
	named := Machine{Target: "root@fe0", Dir: z.t.TempDir()}
	front, err := named.Inspect(z.t.Context())
	if err != nil {
		z.t.Fatal(err)
	}
	s, err := surveyZone(z.t.Context(), named, front, targets, nil)
	if err != nil {
		z.t.Fatal(err)
	}
	return s.plan(front, serviceAt(address+"/24"), false)
}

func TestZonePlan(t *testing.T) {
	front, p := newFakeZone(t).plan(floatingAddress, nil)
	if len(p.Refusals) > 0 || front.Host != "fe1" || p.zone.Source != 1 {
		t.Fatalf("copies %s; refusals: %q", front.Host, p.Refusals)
	}
	if !slices.Equal(p.Enable, []string{"opennebula-flow.service"}) {
		t.Errorf("enables %v", p.Enable)
	}
	floating := []netip.Addr{netip.MustParseAddr(floatingAddress)}
	for _, m := range p.members {
		units := slices.Sorted(slices.Values(m.plan.Stop))
		if want := []string{"mariadb.service", "opennebula-flow.service", "opennebula.service"}; !slices.Equal(units, want) {
			t.Errorf("%s stops %v, want %v", m.Server, units, want)
		}
		if !slices.Equal(m.plan.Yield, floating) || !slices.Equal(m.plan.floating, floating) {
			t.Errorf("%s releases %v, of which %v float", m.Server, m.plan.Yield, m.plan.floating)
		}
	}
	if text := Describe(front, p); !strings.Contains(text, "Server 0: server-0, root@fe0, follower\nServer 1: server-1, root@fe1, leader\nServer 2: ") {
		t.Errorf("report: %s", text)
	}
}

func TestZoneRefusals(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(fakeZone)
		targets map[string]string
		want    string
	}{
		{"unreachable server", func(z fakeZone) { z.servers[2].write("down", "") }, nil, "--server 2=root@HOST"},
		{"oned is stopped", func(z fakeZone) { z.run(2, "halt") }, nil, "server 2 (server-2) can't be inspected as root@fe2: oned does not respond"},
		{"no leader", func(z fakeZone) { z.report(1, follower, 5, 5) }, nil, "the zone has no leader"},
		{"leader of an old term", func(z fakeZone) { z.report(2, 1, 6, 5) }, nil, "the zone has no leader"},
		{"wrong machine", nil, map[string]string{"server-2": "root@fe1"}, "that machine has SERVER_ID = 1"},
		{"other zone", func(z fakeZone) { z.edit(2, "one.zone.info", "fe0", "other0") }, nil, "belongs to another zone"},
		{"unknown server", nil, map[string]string{"7": "root@fe2"}, "--server 7: the zone has no server"},
		{"removed server", func(z fakeZone) { z.servers[0].write("one.zone.info", zoneInfo(1, 2)) }, nil, "its zone has no such server"},
		{"federation", func(z fakeZone) { z.edit(0, "etc/one/oned.conf", "STANDALONE", "MASTER") }, nil, "part of a federation"},
		{"other floating address", func(z fakeZone) {
			for id := range z.servers {
				z.edit(id, "etc/one/oned.conf", floatingAddress, "10.77.0.52")
			}
		}, nil, "does not have the floating address of the zone, 10.77.0.52"},
		{"SSH to the floating address", func(z fakeZone) { z.edit(0, "inspection", "10.77.0.60 22", floatingAddress+" 22") }, nil, "the floating address of the zone: connect to"},
		{"problem of a follower", func(z fakeZone) { z.edit(2, "inspection", "== missing", "== missing\nrsync") }, nil, "install on fe2: rsync"},
	} {
		t.Run(c.name, func(t *testing.T) {
			z := newFakeZone(t)
			if c.change != nil {
				c.change(z)
			}
			if _, p := z.plan(floatingAddress, c.targets); len(p.Refusals) != 1 || !strings.Contains(p.Refusals[0], c.want) {
				t.Errorf("got %q, want one refusal with %q", p.Refusals, c.want)
			}
		})
	}
}

// TestZoneServerAlone: a server is not adopted as a single front-end because its oned.conf was edited.
func TestZoneServerAlone(t *testing.T) {
	z := newFakeZone(t)
	z.edit(0, "inspection", "SERVER_ID = 0", "SERVER_ID = -1")
	front, err := Machine{Target: "root@fe0", Dir: t.TempDir()}.Inspect(t.Context())
	if p := MakePlan(front, serviceAt("10.77.0.51/24"), false); err != nil || len(p.Refusals) != 1 || !strings.Contains(p.Refusals[0], "runs as a server of an HA zone") {
		t.Errorf("refusals: %q, %v", p.Refusals, err)
	}
}

func TestParseServers(t *testing.T) {
	if got, err := ParseServers([]string{"1=root@fd77::4", "fe 2=fe2"}); err != nil || got["1"] != "root@fd77::4" || got["fe 2"] != "fe2" {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range [][]string{{"root@fe1"}, {"=fe1"}, {"1="}, {"1=-oX"}, {"1=a", "1=b"}} {
		if _, err := ParseServers(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// TestStopOrder: the leader has a majority until it stops, and no majority is left afterwards.
func TestStopOrder(t *testing.T) {
	for size, want := range map[int][]int{1: {0}, 2: {0, 1}, 3: {1, 0, 2}, 4: {1, 0, 2, 3}, 5: {1, 2, 0, 3, 4}} {
		var z Zone
		for id := range size {
			z.Servers = append(z.Servers, Server{ID: id})
		}
		if got := z.stopOrder(); !slices.EqualFunc(got, want, func(s Server, id int) bool { return s.ID == id }) {
			t.Errorf("%d servers stop as %v, want %v", size, got, want)
		}
	}
}

// TestPauseZone changes the zone while its servers stop in the order 0, 1, 2. The copy continues only if no other leader
// can have acknowledged a write.
func TestPauseZone(t *testing.T) {
	reports := func(id, state, term, logTerm int) string {
		return fmt.Sprintf("echo '%s' >$ZONE/fe%d/one.zone.raftstatus", statusText(id, state, term, logTerm), id)
	}
	for _, c := range []struct {
		name   string
		while  int // this server stops
		change string
		want   error
	}{
		{"no change", 0, ":", nil},
		{"the last follower campaigns alone", 1, reports(2, 1, 6, 5), nil},
		{"the last follower has led", 1, reports(2, raftLeader, 6, 6), errNewerWrites},
		{"the leader is deposed", 0, reports(1, follower, 6, 5), errNewerWrites},
		{"the leader is elected again", 0, reports(1, raftLeader, 7, 5), errNewerWrites},
		{"a server is added", 0, "echo '" + zoneInfo(0, 1, 2, 3) + "' >$ZONE/fe1/one.zone.info", errServersChanged},
		{"the first follower restarts", 1, "FAKE=$ZONE/fe0 sh $ZONE/fe0/etc/keepone-adopt/old.sh recover", ErrState},
	} {
		t.Run(c.name, func(t *testing.T) {
			z := newFakeZone(t)
			a, _ := z.adoption(Copying)
			z.servers[c.while].write("on-pause", c.change+"\n")
			if err := a.pauseZone(t.Context(), "", 5); !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if c.want == nil && (z.running() != nil || z.servers[1].has(floatingAddress)) {
				t.Errorf("servers %v run; the leader has the floating address: %v", z.running(), z.servers[1].has(floatingAddress))
			}
		})
	}
	t.Run("only the follower that stops after the leader is killed", func(t *testing.T) {
		z := newFakeZone(t)
		a, _ := z.adoption(Copying)
		if err := a.pauseZone(t.Context(), "", 5); err != nil {
			t.Fatal(err)
		}
		for id, want := range []bool{false, false, true} {
			if got := z.servers[id].has("killed"); got != want {
				t.Errorf("server %d was killed: %v, want %v", id, got, want)
			}
		}
	})
	t.Run("the last follower does not respond", func(t *testing.T) {
		z := newFakeZone(t)
		a, _ := z.adoption(Copying)
		z.run(2, "halt")
		if err := a.pauseZone(t.Context(), "", 5); err == nil {
			t.Error("the copy continues")
		}
	})
}

// TestPartialSwitch: afterwards either all servers run, or keepone's front-end does.
func TestPartialSwitch(t *testing.T) {
	for _, c := range []struct {
		name      string
		before    [3]string // on each server, after all were stopped
		cut       string    // on server 2, until the program exits
		container bool
	}{
		{"all confirm", [3]string{}, "", true},
		{"continued in time", [3]string{"move", "move", ""}, "", true},
		{"two timers have fired", [3]string{"recover", "move", "recover"}, "", false},
		{"the leader has rebooted", [3]string{"move", "reboot", "move"}, "", false},
		{"a follower has rebooted", [3]string{"", "", "reboot"}, "", false},
		{"a command is lost", [3]string{}, "move-", false},
		{"a response is lost", [3]string{}, "move+", false},
		{"the restore is interrupted", [3]string{"recover", "move", "move"}, "undo-", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			z := newFakeZone(t)
			a, cluster := z.adoption(Switching, "pause 60")
			for id, command := range c.before {
				if command != "" {
					z.run(id, command)
				}
			}
			z.servers[2].write("cut", c.cut)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			a.Say = func(string, ...any) { interrupt() }
			if c.cut == "" {
				a.Say = t.Logf
			}
			t.Log(a.Continue(ctx))
			z.servers[2].write("cut", "")
			record, err := Load(a.Dir)
			if err != nil {
				t.Fatal(err)
			}
			if c.cut == "undo-" {
				if record.Step != Restoring || !cluster.resumes {
					t.Errorf("the step is %s, and continues at boot: %v", record.Step, cluster.resumes)
				}
				a.Record = record
				t.Log(a.Continue(t.Context()))
			}
			want := []int{0, 1, 2}
			if c.container {
				want = nil
			}
			if cluster.runs != c.container || !slices.Equal(z.running(), want) {
				t.Errorf("servers %v run, and keepone's front-end: %v", z.running(), cluster.runs)
			}
			if !c.container && (a.Step != Copying || cluster.resumes) {
				t.Errorf("the step is %s, and continues at boot: %v", a.Step, cluster.resumes)
			}
		})
	}
}

// TestZoneUndo: keepone's front-end stops only if a majority of the servers can start.
func TestZoneUndo(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(fakeZone)
		checked []string
		running []int
		done    bool
	}{
		{"all servers", func(fakeZone) {}, []string{"server-2"}, []int{0, 1, 2}, true},
		{"one is unreachable", func(z fakeZone) { z.servers[2].write("down", "") }, nil, []int{0, 1}, false},
		{"one is gone", func(z fakeZone) { z.servers[2].write("down", "") }, []string{"server-2"}, []int{0, 1}, true},
		{"two are unreachable", func(z fakeZone) { z.servers[0].write("down", ""); z.servers[2].write("down", "") }, []string{"server-0", "server-2"}, nil, false},
		{"one has committed", func(z fakeZone) { z.run(2, "commit") }, nil, nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			z := newFakeZone(t)
			a, cluster := z.adoption(Running, "pause 60", "move")
			cluster.runs = true
			c.change(z)
			a.Checked = c.checked
			err := a.Undo(t.Context())
			if (err == nil) != c.done || !slices.Equal(z.running(), c.running) || cluster.runs != (c.running == nil) {
				t.Errorf("servers %v run, and keepone's front-end: %v; error: %v", z.running(), cluster.runs, err)
			}
			if _, err := Load(a.Dir); errors.Is(err, ErrNone) != c.done || z.servers[1].has("etc/keepone-adopt") == c.done {
				t.Errorf("record: %v; old.sh is installed: %v", err, z.servers[1].has("etc/keepone-adopt"))
			}
			if z.servers[1].has(floatingAddress) {
				t.Error("the old leader has the floating address before an election")
			}
		})
	}
}

// TestFollowLeader: the files of a new leader are compared by their contents.
func TestFollowLeader(t *testing.T) {
	z := newFakeZone(t)
	a, _ := z.adoption(Copying)
	z.report(1, follower, 6, 6)
	z.report(2, raftLeader, 6, 6)
	if _, err := a.leaderTerm(t.Context(), ""); !errors.Is(err, errLeaderChanged) {
		t.Errorf("the old leader is stopped: %v", err)
	}
	a.Changed = a.Changed.AddDate(2000, 0, 0)
	front, plan := z.plan(floatingAddress, nil)
	if err := a.follow(front, plan); err != nil || a.machine().Target != "root@fe2" || !a.Changed.IsZero() {
		t.Errorf("copies %s, and trusts files before %s: %v", a.machine().Target, a.Changed, err)
	}
	fewer := Plan{zone: &Zone{Servers: plan.zone.Servers[1:], Source: 2}}
	for _, other := range []Plan{fewer, {}} {
		if err := a.follow(front, other); !errors.Is(err, errServersChanged) {
			t.Errorf("the zone %v is accepted: %v", other.zone, err)
		}
	}
}

// TestRecords: a record without the fields for zones is a single front-end, and an older version finds no record of a zone.
func TestRecords(t *testing.T) {
	dir := t.TempDir()
	const first = `{"ID": "1a", "Target": "root@old", "Service": "one", "Step": "running", "Began": "2026-01-02T03:04:05Z", "Size": 2147483648, "Yield": null,
"Before": {"Version": "6.10.0", "Pools": {"VMs": ["7 web"]}}, "Changed": "2026-01-02T03:04:05Z", "Written": "2026-01-02T03:04:05Z"}`
	if err := os.WriteFile(filepath.Join(dir, "record.json"), []byte(first), 0o600); err != nil {
		t.Fatal(err)
	}
	record, err := Load(dir)
	a := &Adoption{Record: record, Dir: dir}
	if err != nil || a.Step != Running || !slices.Equal(a.machines(), []Machine{{Target: "root@old", Dir: dir}}) {
		t.Errorf("got %+v, %v", record, err)
	}
	a, _ = newFakeZone(t).adoption(Switching)
	if _, err := os.Stat(filepath.Join(a.Dir, "record.json")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a zone has the record of a single front-end: %v", err)
	}
}

func TestMakeSingle(t *testing.T) {
	volume := t.TempDir()
	for path, text := range map[string]string{
		"etc/one/oned.conf":                          fmt.Sprintf(zoneConf, 2),
		"var/lib/one/config":                         "PORT=2633\nRAFT_FOLLOWER_HOOK=ARGUMENTS=follower eth0 10.77.0.51/24,COMMAND=raft/vip.sh\n",
		"lib/systemd/system/opennebula-flow.service": "",
	} {
		at := filepath.Join(volume, "rootfs", path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := makeSingle(volume, []string{"opennebula-flow.service"}); err != nil {
		t.Fatal(err)
	}
	const want = `# SERVER_ID = -1 is for a single front-end.
DB = [ BACKEND = "mysql", SERVER = "localhost", PASSWD = "a#b]" ]
FEDERATION = [
    MODE      = "STANDALONE",
    ZONE_ID   = 0,
    SERVER_ID = -1,
    MASTER_ONED = ""
]
# RAFT_LEADER_HOOK = [ COMMAND = "raft/vip.sh", ARGUMENTS = "leader eth9 10.9.9.9/24" ]
# keepone adopt removed a Raft hook here.

# keepone adopt removed a Raft hook here.
 PORT = 2633
`
	for path, want := range map[string]string{"etc/one/oned.conf": want, "var/lib/one/config": "PORT=2633\n"} {
		if got, err := os.ReadFile(filepath.Join(volume, "rootfs", path)); string(got) != want {
			t.Errorf("%s: %v\n%s", path, err, got)
		}
	}
	link, err := os.Readlink(filepath.Join(volume, "rootfs/etc/systemd/system/multi-user.target.wants/opennebula-flow.service"))
	if link != "/lib/systemd/system/opennebula-flow.service" {
		t.Errorf("OneFlow is enabled as %q: %v", link, err)
	}
	if err := makeSingle(volume, []string{"opennebula-gate.service"}); err == nil {
		t.Error("a missing unit counts as enabled")
	}
}

func TestOnedConfSpellings(t *testing.T) {
	c := parseOnedConf("\ufeffdb=[passwd=\"a\\\"#b\",port=3307]\r\nFederation = [\r\n server_id = \"1\"\r\n]\r\n")
	if password, port := c.value("DB", "PASSWD"), c.value("DB", "PORT"); password != `a"#b` || port != "3307" {
		t.Errorf("password %q, port %q", password, port)
	}
	if _, id := parseOned(c.text); id != 1 {
		t.Errorf("SERVER_ID is %d", id)
	}
	if text, err := c.single(); err != nil || !strings.HasSuffix(text, " server_id = -1\r\n]\r\n") {
		t.Errorf("got %q, %v", text, err)
	}
}
