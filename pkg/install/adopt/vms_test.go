package adopt

import (
	"errors"
	"strings"
	"testing"
)

// fakeRunuser is the login of oneadmin on a host. The file with the name of the host has the VMs that run there.
const fakeRunuser = `#!/bin/sh
shift $(($# - 2))
[ -e "$FAKE/$1" ] || { echo "No route to host" >&2; exit 255; }
case $2 in
*dumpxml*) sed 's#.*#<domain><name>&</name></domain>#' "$FAKE/$1" ;;
*) cat "$FAKE/$1" ;;
esac
`

// TestUndoStartsNoVMTwice: the old front-end starts only if every VM runs where it was at the switch.
func TestUndoStartsNoVMTwice(t *testing.T) {
	vms, err := parseVMs(`<VM_POOL>
<VM><ID>4</ID><STATE>3</STATE><HISTORY_RECORDS><HISTORY><HOSTNAME>kvm1</HOSTNAME></HISTORY></HISTORY_RECORDS></VM>
<VM><ID>3</ID><STATE>9</STATE><HISTORY_RECORDS><HISTORY><HOSTNAME>kvm2</HOSTNAME></HISTORY></HISTORY_RECORDS></VM>
</VM_POOL>`)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		runs    map[string]string
		checked []string
		refusal string
	}{
		"as at the switch":       {map[string]string{"kvm1": "one-4\n", "kvm2": ""}, nil, ""},
		"moved":                  {map[string]string{"kvm1": "", "kvm2": "one-4\n"}, nil, "one-4 on kvm2"},
		"created":                {map[string]string{"kvm1": "one-4\none-5\n", "kvm2": ""}, nil, "these VMs are running: one-5 on kvm1."},
		"was undeployed":         {map[string]string{"kvm1": "", "kvm2": "one-3\n"}, nil, "one-3 on kvm2"},
		"a host can't be asked":  {map[string]string{"kvm1": ""}, nil, "--checked kvm2"},
		"an older record":        {map[string]string{"kvm1": "one-4\n", "kvm2": ""}, nil, "--checked kvm1"},
		"an operator has looked": {map[string]string{"kvm1": ""}, []string{"kvm2"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			old := oldMachineOverSSH(t)
			old.write("bin/runuser", fakeRunuser)
			old.write("bin/cat", "#!/bin/sh\n[ \"$1\" != /var/lib/one/.one/one_auth ] && exec /bin/cat \"$@\"\n") // no front-end is asked
			for host, vms := range c.runs {
				old.write(host, vms)
			}
			for _, step := range []string{"install 1a opennebula.service mariadb.service --", "pause 60", "move"} {
				if code, out := old.run(step); code != 0 {
					t.Fatalf("%s: %s", step, out)
				}
			}
			cluster := &fakeCluster{t: t, old: old, runs: true, whole: true}
			before := Answers{Pools: map[string][]string{"hosts": {"0 kvm1", "1 kvm2"}, "VMs": {"3 db", "4 web"}}, Guests: vms}
			if name == "an older record" {
				before.Guests = nil
			}
			a := &Adoption{
				Record: Record{ID: "1a", Target: "old", Service: "one", Step: Running, Before: before}, Dir: t.TempDir(),
				Cluster: cluster, Say: t.Logf, Checked: c.checked,
			}
			err := a.Undo(t.Context())
			refused := c.refusal != ""
			if !refused && err != nil || refused && (!errors.Is(err, ErrVMs) || !strings.Contains(err.Error(), c.refusal)) {
				t.Errorf("undo: %v", err)
			}
			if old.serves() == refused || cluster.runs != refused {
				t.Errorf("old front-end runs: %v, keepone's runs: %v", old.serves(), cluster.runs)
			}
		})
	}
}
