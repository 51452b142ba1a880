package libvirt

import (
	"context"
	"errors"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestCopyIsKilledWithoutLibvirt runs the real scripts against a process of its own, and lets each call of virsh fail.
func TestCopyIsKilledWithoutLibvirt(t *testing.T) {
	if _, err := exec.LookPath("ps"); err != nil {
		t.Skip("ps is not installed")
	}
	qemu := exec.CommandContext(t.Context(), "sh", "-c", "read line", "-name", "guest=one-7,debug-threads=on",
		"-object", `{"qom-type":"secret","id":"masterKey0","format":"raw","file":"/var/lib/libvirt/qemu/domain-4-one-7/master-key.aes"}`,
		"-blockdev", `{"driver":"rbd","pool":"one","image":"one-3-7-0","user":"libvirt"}`,
		"-drive", "file=rbd:ssd/one-9:id=libvirt,format=raw", "-tpmdev", "emulator,id=tpm-tpm0")
	qemu.Args[0] = "/usr/bin/qemu-kvm-one"
	input, err := qemu.StdinPipe()
	if err := errors.Join(err, qemu.Start()); err != nil {
		t.Fatal(err)
	}
	host := Host{Run: func(ctx context.Context, argv ...string) ([]byte, error) {
		for i := range argv {
			argv[i] = strings.ReplaceAll(argv[i], "virsh", "false")
		}
		return Here(ctx, argv...)
	}}
	_, err = host.Writers(t.Context())
	incomplete, is := errors.AsType[*IncompleteListing](err)
	if !is {
		t.Fatalf("error %v", err)
	}
	listed := incomplete.Writers
	listed.Copies = slices.DeleteFunc(listed.Copies, func(c Copy) bool { return c.PID != qemu.Process.Pid })
	want := []Copy{{VM: 7, DomainID: 4, Images: []string{"one/one-3-7-0", "ssd/one-9"}, HasTPM: true, PID: qemu.Process.Pid}}
	if !reflect.DeepEqual(listed.Copies, want) {
		t.Errorf("listed %+v", listed)
	}
	err = host.Kill(t.Context(), listed)
	_ = input.Close()
	if exit := qemu.Wait(); err != nil || qemu.ProcessState.Exited() {
		t.Errorf("the copy was not killed: %v, %v", exit, err)
	}
}

func TestOnlyTheSameRunGivesItsPID(t *testing.T) {
	copies := []Copy{{VM: 1, DomainID: 4}, {VM: 2, DomainID: 6}}
	addPIDs(copies, []Copy{{VM: 1, DomainID: 4, PID: 10}, {VM: 2, DomainID: 5, PID: 20}})
	if copies[0].PID != 10 || copies[1].PID != 0 {
		t.Errorf("%+v", copies)
	}
}
