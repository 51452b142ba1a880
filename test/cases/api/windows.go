package api

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// windowsProfile has the firmware, the machine and the features of Sunstone's profile for Windows, without those that need KVM, and
// with a TPM. It takes the network card and the guest's address. The guest is the lab's Linux.
const windowsProfile = `NAME = windows
CPU = 0.1
MEMORY = 256
OS = [ ARCH = x86_64, MACHINE = q35, FIRMWARE = UEFI, SD_DISK_BUS = scsi, KERNEL = ` + lab.GuestFolder + `/vmlinuz, INITRD = ` + lab.GuestFolder + `/initrd,
  KERNEL_CMD = "console=ttyS0 quiet mitigations=off cryptomgr.notests address=%[2]s" ]
FEATURES = [ ACPI = Yes, PAE = Yes, APIC = Yes, LOCALTIME = Yes, GUEST_AGENT = Yes, VIRTIO_SCSI_QUEUES = auto, VIRTIO_BLK_QUEUES = auto ]
TPM = [ MODEL = tpm-crb ]
DISK = [ IMAGE = lab-guest ]
%[1]s`

const sealedText = "the key of the disk"

// Scripts for the guest. The first bytes of a variable make it non-volatile.
const (
	mountVariables = "mkdir -p /vars; mount -t efivarfs none /vars 2>/dev/null; file=/vars/Lab-6f0b6e5c-1111-4222-8333-000000000002\n"
	writeVariable  = mountVariables + `printf '\007\000\000\000remembered' >$file && echo written`
	readVariable   = mountVariables + `tail -c +5 $file`
)

// tpmCommand returns a script that sends a command with an empty password, and prints the response in hexadecimal.
func tpmCommand(code, handles, parameters string) string {
	const withSessions, emptyPassword, headerSize = "8002", "00000009400000090000000000", 6
	body := code + handles + emptyPassword + parameters
	command := fmt.Sprintf("%s%08x%s", withSessions, headerSize+len(body)/2, body)
	return "exec 3<>/dev/tpm0; echo " + command + " | xxd -r -p >/command; cat /command >&3; dd bs=4096 count=1 <&3 2>/dev/null | xxd -p | tr -d '\\n'; exec 3>&-\n"
}

// sealScripts returns the scripts that seal sealedText in a persistent object of the TPM, and that unseal it.
func sealScripts() (seal, unseal string) {
	const (
		createPrimary, evictControl, unsealCode = "00000131", "00000120", "0000015e"
		owner, firstTransient, persistent       = "40000001", "80000000", "81000001"
		sealedObject                            = "000e" + "0008000b00000452000000100000"
		noCreationData                          = "000000000000"
	)
	sensitive := fmt.Sprintf("%04x0000%04x%x", len(sealedText)+4, len(sealedText), sealedText)
	unseal = tpmCommand(unsealCode, persistent, "")
	return tpmCommand(createPrimary, owner, sensitive+sealedObject+noCreationData) + tpmCommand(evictControl, owner+firstTransient, persistent) + unseal, unseal
}

func windowsCase() lab.Case {
	c := cloud.Setup{Real: true, Takes: 4 * time.Minute}.Case("api/windows", windowsComesBack)
	c.OnlyAPI = true
	c.Alone = c.Frontend() != ""
	c.Limit = 15 * time.Minute
	return c
}

func deployWindows(ctx context.Context, s *cloud.Estate, n *lab.Node) (int, error) {
	if !s.HasRealFrontend() {
		ids, err := s.Create(ctx, n, "NAME = windows\nLAB_UEFI = auto\nLAB_TPM = yes")
		if err != nil {
			return 0, err
		}
		return ids[0], nil
	}
	if err := s.ShareGuestFiles(); err != nil {
		return 0, err
	}
	id, err := s.Allocate(ctx, "vm", fmt.Sprintf(windowsProfile, s.NIC(), lab.VMAddress(0)), true)
	if err != nil {
		return 0, err
	}
	_, err = s.Oned(ctx, "one.vm.deploy", id, s.HostID(n), false, s.SystemDatastore(), "")
	return id, err
}

// windowsComesBack loses the front-end together with a VM that has UEFI variables and a TPM. The VM then crashes, and is finally
// started with an empty state.
func windowsComesBack(ctx context.Context, s *cloud.Estate) error {
	const beyondRenewal = 20 * time.Second
	n, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	id, err := deployWindows(ctx, s, n)
	if err != nil {
		return err
	}
	name := strconv.Itoa(id)
	seal, unseal := sealScripts()
	prints := func(script, want string) func() error {
		return func() error {
			return harness.Await(ctx, 3*time.Minute, "the response of the guest", func() error {
				out, err := lab.VMRun(ctx, 0, script)
				return errors.Join(err, harness.Contains("the guest", out, []string{want}))
			})
		}
	}
	hasItsState := func() error {
		return harness.InTurn(prints(readVariable, "remembered"), prints(unseal, hex.EncodeToString([]byte(sealedText))))
	}
	onHost := func(script string) error {
		starts, err := s.VMStarts(id)
		if err == nil {
			_, err = harness.Sh(ctx, s.Named(starts[len(starts)-1]), script)
		}
		return err
	}
	powerOff := func() error {
		return errors.Join(s.Act(ctx, id, "poweroff-hard"), s.AwaitState(ctx, id, "off", func(g cloud.VM) bool { return g.State == cloud.VMPoweroff }))
	}
	return harness.InTurn(
		prints("echo up", "up"),
		func() error { return s.AwaitPrinted(ctx, "vm show "+name, "Power loss: it restarts on") },
		prints(writeVariable, "written"),
		prints(seal, hex.EncodeToString([]byte(sealedText))),
		func() error { return harness.Pass(ctx, beyondRenewal) },
		func() error { s.Away = []*lab.Node{n}; return n.PowerCut(ctx) },
		func() error { return s.AwaitVMs(ctx, []int{id}, n) },
		hasItsState,

		// libvirt deletes the state of the TPM together with the domain.
		func() error { return onHost("kill -KILL $(cat /run/libvirt/qemu/one-" + name + ".pid)") },
		func() error { return s.AwaitPrinted(ctx, "history", "VM windows crashed", "has restarted it") },
		hasItsState,

		// OpenNebula starts the VM with an empty state, as on a host that was installed again.
		func() error { return errors.Join(s.AwaitBack(ctx, n), powerOff()) },
		func() error {
			return onHost("rm -r /var/lib/libvirt/qemu/nvram/* /var/lib/one/datastores/*/" + name + "/tpm")
		},
		func() error { return s.Act(ctx, id, "resume") },
		func() error {
			return s.AwaitPrinted(ctx, "vm list", "unprotected", "than those in keepone's copy", "--use-copy")
		},
		powerOff,
		func() error { return s.Says(ctx, s.AnyUp(), []string{"vm", "start", name, "--use-copy"}, "runs on") },
		hasItsState,
	)
}
