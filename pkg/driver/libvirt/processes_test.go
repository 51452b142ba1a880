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
	listed := []Copy{{VM: 1, DomainID: 4}, {VM: 2, DomainID: 6}}
	got := withProcesses(listed, []Copy{{VM: 1, DomainID: 4, PID: 10}, {VM: 2, DomainID: 5, PID: 20}})
	want := []Copy{{VM: 1, DomainID: 4, PID: 10}, {VM: 2, DomainID: 6}, {VM: 2, DomainID: 5, PID: 20, IsForgotten: true}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}

// libvirt logs a crash and forgets the domain even if its qemu can't exit yet, because it waits for its storage.
func TestQemuThatLibvirtHasForgottenIsAWriter(t *testing.T) {
	for _, process := range []string{"guest=one-7, /domain-4-one-7/master", "guest=one-7,"} {
		host := scriptedHost(map[string]string{
			"boot_id":     bootLine + "\nqemu\ncopy 4711 " + process + "\n" + scriptEnd + "\n",
			"list --name": pausedEnd,
		})
		writers, err := host.Writers(t.Context())
		if err != nil || len(writers.Copies) != 1 || writers.Copies[0].VM != 7 || writers.Copies[0].PID != 4711 {
			t.Errorf("%s: %+v, %v", process, writers, err)
		}
	}
}

// This runs the real script with a stand-in for ps.
func TestAllVMsIncludeAForgottenQemu(t *testing.T) {
	for ps, want := range map[string]int{
		"echo '4711 1 oneadmin /usr/bin/qemu-kvm-one -name guest=one-7,debug-threads=on'": 1,
		"echo '4712 1 root grep guest=one-7'":                                             0,
	} {
		vms, err := AllVMs(t.Context(), func(ctx context.Context, argv ...string) ([]byte, error) {
			if argv[0] == "virsh" {
				return nil, nil
			}
			return Here(ctx, "sh", "-c", "ps() { "+ps+"; }; "+argv[len(argv)-1])
		})
		if err != nil || len(vms) != want || (want == 1 && vms[0].ID != 7) {
			t.Errorf("%s: %+v, %v", ps, vms, err)
		}
	}
	if vms, err := AllVMs(t.Context(), scriptedHost(map[string]string{"--name": ""}).Run); err == nil {
		t.Errorf("without a list of the processes: %+v", vms)
	}
}

func TestDomainIDOfAForgottenQemuIsNotDestroyed(t *testing.T) {
	var script string
	host := Host{Run: func(_ context.Context, argv ...string) ([]byte, error) {
		script = argv[len(argv)-1]
		return []byte(scriptEnd), nil
	}}
	err := host.Kill(t.Context(), Writers{Copies: []Copy{{DomainID: 4, PID: 4711, IsForgotten: true}}})
	if err != nil || !strings.Contains(script, "for pid in 4711;") || !strings.Contains(script, "for id in ;") {
		t.Errorf("%v: %s", err, script)
	}
}

// A process loses its command line before it closes its files. This runs the real script with a stand-in for ps.
func TestExitingQemuIsAWriter(t *testing.T) {
	const ps = `ps() { case "$*" in *nlwp*) printf '%s\n' '11 Zl 3 [qemu-kvm-one] <defunct>' '12 D 1 [qemu-system-x86]' '13 Z 1 [qemu-kvm-one] <defunct>' ` +
		`'14 S 1 [kvm-pit/11]' '15 Sl 4 /usr/bin/qemu-kvm-one' '16 D 1 [kvm]';; esac; }; `
	out, err := Here(t.Context(), "sh", "-c", ps+writersScript)
	if err != nil {
		t.Fatal(err)
	}
	writers, err := parseWriters(strings.Split(string(out), "\n"))
	if err != nil || !slices.Equal(writers.Exiting, []int{11, 12, 16}) {
		t.Errorf("%+v, %v", writers, err)
	}
}
