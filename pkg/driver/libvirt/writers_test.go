package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

const bootLine = "boot 0f0e0d0c-1111-4222-8333-000000000001 500 71"

func TestParseWriters(t *testing.T) {
	got, err := parseWriters(strings.Split(`Welcome
`+bootLine+`
process 10 9 oneadmin sshd: oneadmin@notty
process 11 10 oneadmin bash -s
process 12 11 oneadmin /bin/bash /var/tmp/one/vmm/kvm/deploy /var/lib/one//datastores/100/3/deployment.0 n1 3 n1
process 13 12 oneadmin virsh --connect qemu:///system create /var/lib/one//datastores/100/3/deployment.0
process 20 1 oneadmin ruby /var/lib/one-remotes/vmm/kvm/restore /var/lib/one/datastores/100/4/checkpoint n1
process 30 29 oneadmin sshd-session: oneadmin
process 40 39 oneadmin sshd: oneadmin@pts/0
process 41 40 oneadmin less /var/tmp/one/vmm/kvm/deploy
process 50 1 oneadmin ruby /var/tmp/one/im/kvm.d/monitord-client.rb kvm 1 n1
process 60 1 root virsh --connect qemu:///system list
process 61 1 root virsh snapshot-create other
process 70 69 oneadmin sshd: oneadmin@notty
process 71 70 oneadmin sh -c export LC_ALL=C
process 72 71 oneadmin ps -e
unsent 1A90`, "\n"))
	want := Writers{
		Boot: "0f0e0d0c-1111-4222-8333-000000000001", Uptime: 500, Deployments: []int{12, 13, 20}, Sessions: []int{10, 11, 30}, UnsentTo: []uint16{6800},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	if _, err := parseWriters([]string{"boot $(reboot) 1 2"}); err == nil {
		t.Error("a malformed boot is accepted")
	}
}

const describedDomains = `<domain type='kvm' id='4' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>one-7</name>
      <source protocol='rbd' name='one/one-3-7-0' index='2'>
    <tpm model='tpm-crb'>
<domain type='kvm' id='5'>
  <name>one-8</name>
`

// scriptedHost responds to each command by the first key that its last argument contains. Other commands fail.
func scriptedHost(responses map[string]string) Host {
	return Host{Run: func(_ context.Context, argv ...string) ([]byte, error) {
		for key, response := range responses {
			if strings.Contains(argv[len(argv)-1], key) {
				return []byte(response), nil
			}
		}
		return nil, errors.New("failed")
	}}
}

func TestWritersAreListedCompletelyOrNotAtAll(t *testing.T) {
	const end = "\n" + scriptEnd + "\n"
	for name, c := range map[string]struct {
		responses map[string]string
		want      string
	}{
		"two VMs": {
			map[string]string{"boot_id": bootLine + end, "list --name": pausedEnd + " one-7 one-8", "dumpxml": describedDomains + end},
			"[{7 4 [one/one-3-7-0] true 0 false} {8 5 [] false 0 false}]",
		},
		"a VM is not described": {
			map[string]string{"boot_id": bootLine + end, "list --name": pausedEnd + " one-7 one-8 one-9", "dumpxml": describedDomains + end}, "error",
		},
		"the output is cut off":            {map[string]string{"boot_id": bootLine, "list --name": pausedEnd}, "error"},
		"libvirt has not started":          {map[string]string{"boot_id": bootLine + end, "comm=": "init" + end}, "[]"},
		"libvirt hangs":                    {map[string]string{"boot_id": bootLine + end, "comm=": "init\nlibvirtd" + end}, "error"},
		"libvirt is dead, and qemu is not": {map[string]string{"boot_id": bootLine + "\nqemu" + end, "comm=": "init" + end}, "error"},
	} {
		writers, err := scriptedHost(c.responses).Writers(t.Context())
		got := fmt.Sprint(writers.Copies)
		if err != nil {
			got = "error"
		}
		if got != c.want {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
}

// TestKillNeedsARecentListing runs the real scripts, against a process of its own.
func TestKillNeedsARecentListing(t *testing.T) {
	if _, err := exec.LookPath("ps"); err != nil {
		t.Skip("ps is not installed")
	}
	deployment := exec.CommandContext(t.Context(), "sh", "-c", "read line")
	deployment.Args[0] = "/var/tmp/one/vmm/kvm/deploy"
	input, err := deployment.StdinPipe()
	if err := errors.Join(err, deployment.Start()); err != nil {
		t.Fatal(err)
	}
	host := Host{Run: Here}
	lines, errScript := host.script(t.Context(), writersScript)
	listed, err := parseWriters(lines)
	own := []int{deployment.Process.Pid}
	if !slices.Contains(listed.Deployments, own[0]) {
		t.Fatalf("listed %+v: %v, %v", listed, errScript, err)
	}
	for _, outdated := range []Writers{{Boot: "earlier", Uptime: listed.Uptime}, {Boot: listed.Boot, Uptime: listed.Uptime - listingValid - 1}} {
		if host.Kill(t.Context(), outdated) == nil {
			t.Errorf("the listing %+v is accepted", outdated)
		}
	}
	err = host.Kill(t.Context(), Writers{Boot: listed.Boot, Uptime: listed.Uptime, Deployments: own})
	_ = input.Close()
	if exit := deployment.Wait(); err != nil || deployment.ProcessState.Exited() {
		t.Errorf("the deployment was not killed: %v, %v", exit, err)
	}
}

func TestParseAddresses(t *testing.T) {
	got := parseAddresses([]string{
		`2: eth0    inet 192.0.2.1/24 brd 192.0.2.255 scope global eth0\       valid_lft forever preferred_lft forever`,
		`3: eth1    inet6 2001:db8::1/64 scope global \       valid_lft forever preferred_lft forever`,
		`198.51.100.9 via 192.0.2.254 dev eth0 src 192.0.2.1 uid 0 \    cache `,
		`2001:db8::9 from :: dev eth1 proto kernel src 2001:db8::1 metric 256 pref medium`,
	})
	if text := fmt.Sprint(got); text != "{[192.0.2.1 2001:db8::1] [192.0.2.1 2001:db8::1]}" {
		t.Error(text)
	}
}

func TestParseCephLogins(t *testing.T) {
	got, err := parseCephLogins([]byte(`<domain><devices>
<disk><auth username='libvirt'><secret type='ceph' uuid='u1'/></auth>
  <source protocol='rbd' name='one/a'><host name='mon1' port='6789'/><host name='2001:db8::9'/></source></disk>
<disk><source protocol='rbd' name='ssd/b'><config file='/etc/ceph/b.conf'/><auth username='other'><secret uuid='u2'/></auth></source></disk>
<disk><source file='/context'/></disk></devices></domain>`))
	want := []CephLogin{
		{Pool: "one", Monitors: "mon1:6789,[2001:db8::9]", User: "libvirt", Secret: "u1"},
		{Pool: "ssd", Config: "/etc/ceph/b.conf", User: "other", Secret: "u2"},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestOnlyTheBlocklistIsARefusal(t *testing.T) {
	for code, want := range map[int]string{108: "true false", 2: "false true", 110: "false true", 13: "false true"} {
		host := Host{Run: func(context.Context, ...string) ([]byte, error) {
			return nil, &program.Error{Code: code, Err: errors.New("failed")}
		}}
		isRefused, err := host.IsRefusedByCeph(t.Context(), CephLogin{Pool: "one"})
		if fmt.Sprint(isRefused, err != nil) != want {
			t.Errorf("exit code %d: %t, %v", code, isRefused, err)
		}
	}
}
