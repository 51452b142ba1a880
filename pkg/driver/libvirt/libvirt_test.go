package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// virshOf answers like virsh on a host with these domains.
func virshOf(names []string, gone string) Exec {
	return func(_ context.Context, argv ...string) ([]byte, error) {
		if slices.Contains(argv, "list") {
			return []byte(strings.Join(names, "\n") + "\n\n"), nil
		}
		var out strings.Builder
		var err error
		for command := range strings.SplitSeq(strings.TrimSuffix(argv[len(argv)-1], ";"), ";") {
			name := strings.TrimPrefix(command, "dumpxml ")
			if name == gone {
				err = &program.Error{Program: "virsh", Code: 1, Err: errors.New("exit status 1"), Output: "error: failed to get domain"}
				continue
			}
			fmt.Fprintf(&out, "<domain><name>%s</name><uuid>u</uuid></domain>\n\n", name)
		}
		return []byte(out.String()), err
	}
}

func TestVMs(t *testing.T) {
	names := []string{"database", "one-x", "one-07"}
	for id := range 120 {
		names = append(names, fmt.Sprint("one-", id))
	}
	vms, err := VMs(t.Context(), virshOf(names, "one-60"))
	if err != nil || len(vms) != 120 {
		t.Fatalf("%d VMs, %v", len(vms), err)
	}
	for _, vm := range vms {
		if (vm.UUID == "") != (vm.ID == 60) { // it ended between the two commands, and counts until the next ones
			t.Errorf("%+v", vm)
		}
	}
}

// TestNoAnswer: only a host without virsh certainly runs no VM.
func TestNoAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		none bool
	}{
		"no virsh":                     {&program.Error{Program: "virsh", Code: -1, Err: os.ErrNotExist}, true},
		"no virsh, by a remote shell":  {&program.Error{Program: "ssh", Code: NotFound, Err: errors.New("exit status 127")}, true},
		"libvirtd is stopped":          {&program.Error{Program: "virsh", Code: 1, Err: errors.New("exit status 1")}, false},
		"the host can't be reached":    {&program.Error{Program: "ssh", Code: 255, Err: errors.New("exit status 255")}, false},
		"virsh ends without an answer": {errors.New("signal: killed"), false},
	} {
		vms, err := VMs(t.Context(), func(context.Context, ...string) ([]byte, error) { return nil, c.err })
		if err == nil || errors.Is(err, ErrNone) != c.none || vms != nil {
			t.Errorf("%s: %v, %v", name, vms, err)
		}
	}
}

func TestHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := VMs(t.Context(), func(ctx context.Context, _ ...string) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() })
		if err == nil || !strings.Contains(err.Error(), "has not responded") || time.Since(began) != Limit {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

// FuzzParseDomains: the answer of a host is not trusted.
func FuzzParseDomains(f *testing.F) {
	f.Add([]byte("<domain><name>one-1</name><metadata><one:vm xmlns:one='x'><one:stime>5</one:stime></one:vm></metadata></domain>"))
	f.Fuzz(func(t *testing.T, text []byte) {
		vms, err := parseDomains(text)
		if err != nil && vms != nil {
			t.Error("VMs with an error")
		}
	})
}

// TestDisksOfADomain: a remote host sends only some lines of each domain, and they must give the same result.
func TestDisksOfADomain(t *testing.T) {
	const domain = `<domain type='kvm' id='1'>
  <name>one-7</name>
  <devices>
    <disk type='network' device='disk'>
      <source protocol='rbd' name='one/one-4' index='3'>
        <host name='10.0.0.1' port='6789'/>
      </source>
    </disk>
    <disk type='block' device='disk'>
      <source dev='/var/lib/one//datastores/0/7/disk.1' index='2'/>
    </disk>
    <disk type='file' device='cdrom'>
      <source file='/var/lib/one//datastores/0/7/disk.2' index='1'/>
    </disk>
    <interface type='bridge'>
      <source bridge='br0'/>
    </interface>
  </devices>
</domain>
`
	filter := exec.Command("/bin/sh", "-c", keepNeededLines)
	filter.Stdin = strings.NewReader(domain)
	filtered, err := filter.Output()
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"one/one-4", "/var/lib/one//datastores/0/7/disk.1", "/var/lib/one//datastores/0/7/disk.2"}
	for _, text := range []string{domain, string(filtered)} {
		vms, err := parseDomains([]byte(text))
		if err != nil || len(vms) != 1 || vms[0].Disks == nil || !slices.Equal(vms[0].Disks.Sources, want) {
			t.Errorf("%+v, %v from\n%s", vms, err, text)
		}
	}
}
