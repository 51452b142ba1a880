package guests

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// need is something that a VM uses, and in which hosts can differ. keepone has no rule for most of them.
type need struct {
	name    string
	parts   cloud.DomainParts
	provide string // a script for each host
	spoil   string // a script for a host that lacks it
}

const (
	otherSecret = "6f0b6e5c-1111-4222-8333-00000000000a"
	staleSecret = "6f0b6e5c-1111-4222-8333-00000000000b"
	luksSecret  = "6f0b6e5c-1111-4222-8333-00000000000c"
	cephKey     = lab.GuestFolder + "/key"
)

func defineSecret(uuid, usage string) string {
	return fmt.Sprintf(`echo "<secret><uuid>%s</uuid>%s</secret>" >/run/s.xml && virsh secret-define /run/s.xml && virsh secret-set-value %[1]s --file %[3]s`,
		uuid, usage, cephKey)
}

func needs() []need {
	readOnly := func(file, target, more string) string {
		return fmt.Sprintf("<disk type='file'><driver type='raw'/><source file='%s'/><target dev='%s' bus='virtio'/><readonly/>%s</disk>", file, target, more)
	}
	return []need{
		{"a secret", cloud.DomainParts{Secret: otherSecret}, defineSecret(otherSecret, "<usage type='ceph'><name>a</name></usage>"), "virsh secret-undefine " + otherSecret},
		{
			"the key in a secret",
			cloud.DomainParts{Secret: staleSecret},
			defineSecret(staleSecret, "<usage type='ceph'><name>b</name></usage>"),
			"ceph-authtool --gen-print-key | tr -d '\n' >/run/key && virsh secret-set-value " + staleSecret + " --file /run/key",
		},
		{
			"the secret of an encrypted disk",
			cloud.DomainParts{Devices: readOnly("/opt/luks", "vdb", "<encryption format='luks'><secret type='passphrase' uuid='"+luksSecret+"'/></encryption>")},
			defineSecret(luksSecret, "<usage type='volume'><volume>/opt/luks</volume></usage>") + " && virsh secret-set-value " + luksSecret + " --base64 cGFzcw== && " +
				"qemu-img create -f luks --object secret,id=s,data=pass -o key-secret=s,iter-time=10 /opt/luks 1M",
			"virsh secret-undefine " + luksSecret,
		},
		{"a firmware", cloud.DomainParts{Boot: "<loader>/opt/bios.bin</loader>"}, "cp /usr/share/seabios/bios-256k.bin /opt/bios.bin", "rm /opt/bios.bin"},
		{
			"a module of qemu",
			cloud.DomainParts{Devices: "<video><model type='virtio'/></video>"},
			"true", "rm /usr/lib/*/qemu/hw-display-virtio-*.so",
		},
		{
			"a boot ROM",
			cloud.DomainParts{Devices: "<interface type='user'><model type='e1000'/></interface>"},
			"true", "rm /usr/lib/ipxe/qemu/efi-e1000.rom",
		},
		{
			"a keyboard layout",
			cloud.DomainParts{Devices: "<graphics type='vnc' autoport='yes' listen='127.0.0.1' keymap='de'/>"},
			"true", "rm /usr/share/qemu/keymaps/de",
		},
		{
			"a source of entropy",
			cloud.DomainParts{Devices: "<rng model='virtio'><backend model='random'>/opt/entropy</backend></rng>"},
			"ln -s /dev/urandom /opt/entropy", "rm /opt/entropy",
		},
		{"an ISO image", cloud.DomainParts{Devices: readOnly("/opt/tools.iso", "vdc", "")}, "truncate -s 1M /opt/tools.iso", "rm /opt/tools.iso"},
		{
			"a bridge",
			cloud.DomainParts{Devices: "<interface type='bridge'><source bridge='br9'/><model type='virtio'/><rom enabled='no'/></interface>"},
			"ip link add br9 type bridge", "ip link delete br9",
		},
		{
			"a file for the firmware",
			cloud.DomainParts{Settings: "<sysinfo type='fwcfg'><entry name='opt/lab' file='/opt/config'/></sysinfo>"},
			"echo lab >/opt/config", "rm /opt/config",
		},
		{
			"a directory for a log",
			cloud.DomainParts{Devices: "<serial type='file'><source path='/opt/logs/@ID@'/></serial>"},
			"mkdir /opt/logs", "rmdir /opt/logs",
		},
	}
}

// combination is a VM with two needs.
type combination struct {
	needs [2]need
	hosts []string // the other hosts that have both
}

func (c combination) xml() string {
	a, b := c.needs[0].parts, c.needs[1].parts
	return cloud.DomainParts{Settings: a.Settings + b.Settings, Boot: a.Boot + b.Boot, Devices: a.Devices + b.Devices, Secret: a.Secret + b.Secret}.XML()
}

// drawCombinations makes the targets differ, and returns VMs that depend on that. KEEPONE_LAB_SEED selects other ones.
func drawCombinations(ctx context.Context, s *cloud.Estate, targets []*lab.Node) ([]combination, error) {
	const count = 30
	seed, _ := strconv.ParseUint(os.Getenv("KEEPONE_LAB_SEED"), 10, 64) // 0 if it is not set
	random := rand.New(rand.NewPCG(seed, 1))
	all := needs()
	lacks := map[[2]string]bool{}
	scripts := map[*lab.Node][]string{}
	for _, n := range s.Lab.Nodes() {
		for _, one := range all {
			scripts[n] = append(scripts[n], one.provide)
			if slices.Contains(targets, n) && random.IntN(3) == 0 {
				scripts[n] = append(scripts[n], one.spoil)
				lacks[[2]string{n.Name, one.name}] = true
			}
		}
	}
	var drawn []combination
	for len(drawn) < count {
		order := random.Perm(len(all))
		c := combination{needs: [2]need{all[order[0]], all[order[1]]}}
		if c.needs[0].parts.Secret != "" && c.needs[1].parts.Secret != "" {
			continue
		}
		for _, n := range targets {
			if !lacks[[2]string{n.Name, c.needs[0].name}] && !lacks[[2]string{n.Name, c.needs[1].name}] {
				c.hosts = append(c.hosts, n.Name)
			}
		}
		drawn = append(drawn, c)
	}
	return drawn, harness.Each(s.Lab.Nodes(), func(n *lab.Node) error {
		_, err := harness.Sh(ctx, n, "mkdir -p /opt && "+strings.Join(scripts[n], " && "))
		return err
	})
}

// predictionsMatchOutcomes compares `keepone vm list` with what libvirt does after a power cut, on hosts that differ.
func predictionsMatchOutcomes(ctx context.Context, s *cloud.Estate) error {
	bystanders, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	n := bystanders[0]
	drawn, err := drawCombinations(ctx, s, s.Others(n))
	if err != nil {
		return err
	}
	for some := range slices.Chunk(drawn, 5) {
		var domains []string
		for _, c := range some {
			domains = append(domains, c.xml())
		}
		if _, err := s.CreateDomains(ctx, n, domains...); err != nil {
			return err
		}
	}
	predicted, err := awaitVerdicts(ctx, s)
	if err != nil {
		return err
	}
	var protected, unprotected []int
	for _, vm := range predicted {
		s.Logf("%s with %s and %s: %s on %q %v", vm.Name, drawn[vm.ID].needs[0].name, drawn[vm.ID].needs[1].name, vm.Protection, vm.Target, vm.Reasons)
		if vm.Target != "" {
			protected = append(protected, vm.ID)
		} else {
			unprotected = append(unprotected, vm.ID)
		}
	}
	if len(protected) == 0 || len(unprotected) == 0 {
		return fmt.Errorf("%d VMs are protected and %d are not, which shows nothing", len(protected), len(unprotected))
	}
	return harness.InTurn(
		func() error { return s.Says(ctx, n, []string{"maintenance", "on", "--for", "10m"}) },
		func() error { return awaitNoTrace(ctx, s) },
		func() error { return s.Says(ctx, n, []string{"maintenance", "off"}) },
		func() error { s.Away = []*lab.Node{n}; return n.PowerCut(ctx) },
		func() error { return s.AwaitVMs(ctx, protected, n) },
		func() error { return harness.Pass(ctx, 40*time.Second) }, // the others are tried on each host
		func() error { return expectOutcomes(s, predicted, drawn) },
	)
}

// awaitVerdicts waits until no VM is unknown.
func awaitVerdicts(ctx context.Context, s *cloud.Estate) ([]opennebula.VMProtection, error) {
	var list opennebula.VMList
	err := harness.Await(ctx, 5*time.Minute, "a verdict for each VM", func() error {
		out, _ := s.AnyUp().Exec(ctx, s.Program(), "vm", "list", "--wait", "-o", "json") // with a problem the exit code is 1
		err := json.Unmarshal([]byte(out), &list)
		at := slices.IndexFunc(list.VMs, func(vm opennebula.VMProtection) bool { return vm.Protection == opennebula.ProtectionUnknown })
		if at >= 0 || len(list.VMs) < len(s.All) {
			return errors.Join(err, harness.Pass(ctx, 3*time.Second), fmt.Errorf("of %d VMs it lists %+v", len(s.All), list.VMs[max(at, 0):min(at+1, len(list.VMs))]))
		}
		return err
	})
	return list.VMs, err
}

// awaitNoTrace waits until nothing is left of the trials. None may begin meanwhile.
func awaitNoTrace(ctx context.Context, s *cloud.Estate) error {
	return harness.Each(s.Lab.Nodes(), func(n *lab.Node) error {
		return harness.Await(ctx, 2*time.Minute, "no trace of a trial on "+n.Name, func() error {
			out, err := harness.Sh(ctx, n, `flock "$(command -v virsh)" sh -c 'virsh list --all --name; ls -d /root/.keepone* 2>/dev/null; rbd --id libvirt ls `+lab.VMPool+` | grep $(uname -n); true'`)
			if strings.Contains(out, "keepone-trial") {
				return errors.Join(harness.Pass(ctx, 3*time.Second), fmt.Errorf("a trial has left something: %s", out))
			}
			return err
		})
	})
}

// expectOutcomes checks that exactly the protected VMs have started again, each on a host that has what it needs.
func expectOutcomes(s *cloud.Estate, predicted []opennebula.VMProtection, drawn []combination) error {
	var failures []error
	for _, vm := range predicted {
		starts, err := s.VMStarts(vm.ID)
		c, restarts := drawn[vm.ID], starts[min(1, len(starts)):]
		isAsPredicted := len(restarts) == 0 && vm.Target == "" && len(c.hosts) == 0
		if vm.Target != "" {
			isAsPredicted = len(restarts) == 1 && slices.Contains(c.hosts, restarts[0]) && slices.Contains(c.hosts, vm.Target)
		}
		if !isAsPredicted {
			err = cmp.Or(err, fmt.Errorf("%s is %s with the target %q, and has restarted on %v. %s and %s are on %v",
				vm.Name, vm.Protection, vm.Target, restarts, c.needs[0].name, c.needs[1].name, c.hosts))
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}
