package libvirt

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestRemains(t *testing.T) {
	const shell = "process 50 50 90 bash -s\n"
	const none = -1
	for name, c := range map[string]struct {
		output string
		want   VMRemains
		other  time.Duration
	}{
		"it runs": {
			"vm 7 directory\nvm 7 state running\nvm 7 device vda\nvm 7 job None        \nvm 70 device vdb",
			VMRemains{Exists: true, HasDirectory: true, Devices: []string{"vda"}},
			none,
		},
		"it is being migrated": {"vm 7 state paused\nvm 7 job Unbounded", VMRemains{Exists: true, IsPaused: true, Work: "a job of libvirt", WorkAge: none}, none},
		"its disk is cloned":   {shell + "process 51 50 80 rbd --id libvirt clone one/one-3@snap one/one-3-7-0", VMRemains{Work: "rbd", WorkAge: 90 * time.Second}, none},
		"it is deployed": {
			"process 50 50 9 bash /var/tmp/one/vmm/kvm/deploy /var/lib/one//datastores/0/7/deployment.0 n1 7 n1",
			VMRemains{Work: "deploy", WorkAge: 9 * time.Second},
			none,
		},
		"another VM is cloned":   {shell + "process 51 50 80 rbd clone one/one-7@snap one/one-7-17-0", VMRemains{}, none},
		"a script names no VM":   {shell + "process 51 50 80 sleep 5", VMRemains{}, 90 * time.Second},
		"a shell without work":   {shell, VMRemains{}, none},
		"its TPM":                {"process 60 60 900 /usr/bin/swtpm socket --tpmstate dir=/var/lib/one/datastores/0/7/tpm", VMRemains{}, none},
		"the monitoring":         {shell + "process 51 50 80 ruby /var/tmp/one/im/kvm.d/monitord-client.rb one-7", VMRemains{}, none},
		"keepone's own commands": {"own 50\n" + shell + "process 51 50 0 virsh domstate one-7", VMRemains{}, none},
	} {
		got := Remains{VMs: map[int]VMRemains{}, OtherWork: none}
		got.add(strings.Split(c.output, "\n"), []Subject{{VM: 7}})
		if !reflect.DeepEqual(got.VMs[7], c.want) || got.OtherWork != c.other {
			t.Errorf("%s: %+v, want %+v and other work for %s", name, got, c.want, c.other)
		}
	}
}
