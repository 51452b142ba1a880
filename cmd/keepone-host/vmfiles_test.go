package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/vmfiles/store"
)

// filesHost is a KVM host on this machine. Its virsh prints the files "domains" and "names".
type filesHost struct {
	t         *testing.T
	dir       string
	store     store.Store
	afterRead string // a command that runs when a file has been read
	reads     int
}

func newFilesHost(t *testing.T) *filesHost {
	h := &filesHost{t: t, dir: t.TempDir(), store: store.Store{Dir: filepath.Join(t.TempDir(), "copies"), Key: make([]byte, store.KeySize)}}
	h.write("ps", "#!/bin/sh\ncat "+h.dir+"/processes\n")
	h.write("processes", "")
	h.write("sudoers", "(ALL) NOPASSWD: "+store.TPMScript)
	// It stands for OpenNebula's script too.
	h.write("sudo", "#!/bin/sh\n[ $2 != -l ] || exec cat "+h.dir+"/sudoers\ninstall -D -t \"$5/tpm\" "+h.dir+"/swtpm/$4/tpm2/tpm2-00.permall\n")
	h.write("virsh", "#!/bin/sh\ncase $* in *dumpxml*) cat "+h.dir+"/domains;; *) cat "+h.dir+"/names;; esac\n")
	h.write("names", "")
	return h
}

func (h *filesHost) write(name, text string) {
	path := filepath.Join(h.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		h.t.Fatal(err)
	}
}

func (h *filesHost) runs(vm int, os string) {
	h.write("domains", fmt.Sprintf("<domain type='kvm' id='1'>\n  <name>one-%d</name>\n  <os>\n    %s\n  </os>\n  <devices>\n  </devices>\n</domain>\n", vm, os))
}

func (h *filesHost) reach(string) store.Host {
	return func(ctx context.Context, script string, in io.Reader, out io.Writer) error {
		if strings.Contains(script, `cat "$1"`) {
			h.reads++
			script = strings.Replace(script, `cat "$1"`, `cat "$1";`+h.afterRead, 1)
		}
		script = strings.ReplaceAll(script, store.TPMStates, h.dir+"/swtpm")
		shell := exec.CommandContext(ctx, "sh", "-c", "echo a greeting; "+script)
		var failure strings.Builder
		shell.Env = []string{"PATH=" + h.dir + ":" + os.Getenv("PATH")}
		shell.Stdin, shell.Stdout, shell.Stderr = in, out, &failure
		if err := shell.Run(); err != nil {
			return fmt.Errorf("%w: %s", err, &failure)
		}
		return nil
	}
}

func (h *filesHost) want(command, vms, want string) {
	h.t.Helper()
	var out strings.Builder
	if err := runForVMFiles(h.t.Context(), h.store, h.reach, strings.Fields(command), strings.NewReader(vms), &out); err != nil {
		fmt.Fprint(&out, "error: ", err)
	}
	if got := out.String(); !strings.Contains(got, want) || (want == "" && got != "") {
		h.t.Errorf("%s prints %q, want %q", command, got, want)
	}
}

func (h *filesHost) wantFile(name, want string) {
	h.t.Helper()
	if got, err := os.ReadFile(filepath.Join(h.dir, name)); string(got) != want {
		h.t.Errorf("%s contains %q: %v", name, got, err)
	}
}

// variables has a name that a VM's owner may choose.
const variables = "100/7/it's $(touch x) & more_VARS.fd"

const mark = ".keepone-mark"

func newHostWithUEFI(t *testing.T) *filesHost {
	h := newFilesHost(t)
	h.write(variables, "first\x00keepone-end\n")
	h.write("100/7/kernel", "linux")
	escaped := strings.NewReplacer("'", "&apos;", "&", "&amp;").Replace(variables)
	h.runs(7, fmt.Sprintf("<nvram template='x'>%s/%s</nvram><kernel>%[1]s/100/7/kernel</kernel>", h.dir, escaped))
	h.want("renew n1", "7 8", "7 ok\n")
	return h
}

func TestFilesAreCopiedWhenTheyChange(t *testing.T) {
	h := newHostWithUEFI(t)
	h.want("list", "7 8", "7 nvram kernel\n")
	h.want("renew n1", "7", "7 ok\n")
	h.write(variables, "second")
	h.want("renew n1", "7", "7 ok\n")
	if h.reads != 3 {
		t.Errorf("%d files were read", h.reads)
	}
	h.want("keep", "7", "")
	if left, _ := os.ReadDir(h.store.Dir); len(left) != 3 {
		t.Errorf("the store contains %v", left)
	}
	if err := os.Remove(filepath.Join(h.dir, "100/7/kernel")); err != nil {
		t.Fatal(err)
	}
	h.write(variables, "of an earlier stay")
	h.write(variables+mark, "")
	h.want("put n2", "7", "")
	h.wantFile(variables, "second")
	h.wantFile("100/7/kernel", "linux")
	h.want("keep", "", "")
	h.want("list", "7", "")
	h.want("put n2", "7", "VM 7 has no copy")
}

func TestCopyThatCannotBeRenewedNeedsAnOperator(t *testing.T) {
	h := newHostWithUEFI(t)
	h.write(variables, "half")
	h.afterRead = `echo rest >>"$1"`
	h.want("renew n1", "7", "the file has changed during the copy")
	h.want("list", "7", "7 nvram kernel outdated\n")
	h.want("put n2", "7", "is not used")
	h.write(variables+mark, "")
	h.want("trust", "7", "")
	h.want("put n2", "7", "")
	h.wantFile(variables, "first\x00keepone-end\n")
}

func TestCopyFromBeforeARollbackIsNotUsed(t *testing.T) {
	h := newHostWithUEFI(t)
	snapshot := t.TempDir()
	if err := os.CopyFS(snapshot, os.DirFS(h.store.Dir)); err != nil {
		t.Fatal(err)
	}
	h.write(variables, "second")
	h.want("renew n1", "7", "7 ok\n")
	h.want("renew n1", "7", "7 ok\n")
	h.store.Dir, h.store.Turn = snapshot, "1"
	h.want("list", "7", "outdated")
	h.want("put n2", "7", "is not used")
	h.want("restore n1", "7", "")
	h.wantFile(variables, "second")
	h.want("renew n1", "7", "7 ok\n")
	h.want("list", "7", "7 nvram kernel\n")
}

func TestEmptyStateDoesNotReplaceTheCopy(t *testing.T) {
	for decision, want := range map[string]string{"trust": "first\x00keepone-end\n", "drop": "empty"} {
		h := newHostWithUEFI(t)
		h.write(variables, "empty")
		h.write(variables+mark, "")
		h.want("renew n2", "7", "7 ok\n")
		h.write("processes", "qemu-system-x86_64 -name guest=one-7,debug -incoming defer\n") // the empty state has migrated
		h.want("renew n3", "7", "7 ok\n")
		h.want("list", "7", "7 nvram kernel differs\n")
		h.want(decision, "7", "")
		h.want("restore n3", "7", "")
		h.want("renew n3", "7", "7 ok\n")
		h.want("list", "7", "7 nvram kernel\n")
		h.wantFile(variables, want)
	}
}

func TestRenewalsThatOverlapRaiseNoDoubt(t *testing.T) {
	h := newHostWithUEFI(t)
	overtaken := func(name string) store.Host {
		return func(ctx context.Context, script string, in io.Reader, out io.Writer) error {
			err := h.reach(name)(ctx, script, in, out)
			if strings.Contains(script, "echo missing") {
				h.write(variables, "second")
				h.want("renew n1", "7", "7 ok\n")
			}
			return err
		}
	}
	if err := runForVMFiles(t.Context(), h.store, overtaken, []string{"renew", "n1"}, strings.NewReader("7"), io.Discard); err != nil {
		t.Fatal(err)
	}
	h.want("list", "7", "7 nvram kernel\n")
}

func TestStateThatHasMigratedReplacesTheCopy(t *testing.T) {
	h := newHostWithUEFI(t)
	h.write(variables, "migrated")
	h.write(variables+mark, "")
	h.write("processes", "qemu-system-x86_64 -name guest=one-7,debug -incoming defer\n")
	h.want("renew n2", "7", "7 ok\n")
	h.write(variables, "newer than the copy")
	h.want("restore n2", "7", "")
	h.wantFile(variables, "newer than the copy")
	h.write(variables+mark, "")
	h.want("put n3", "7", "")
	h.wantFile(variables, "migrated")
}

func TestCopyOfTheFirstFormatIsUsedAndRenewed(t *testing.T) {
	h := newHostWithUEFI(t)
	manifest := filepath.Join(h.store.Dir, "7.json")
	text, err := os.ReadFile(manifest)
	if err := errors.Join(err, os.WriteFile(manifest, bytes.Replace(text, []byte(`"Format":2`), []byte(`"Format":1`), 1), 0o600)); err != nil {
		t.Fatal(err)
	}
	h.write(variables, "second")
	h.write(variables+mark, "")
	h.want("list", "7", "7 nvram kernel\n")
	h.want("restore n1", "7", "")
	h.want("renew n1", "7", "7 ok\n")
	h.want("list", "7", "7 nvram kernel\n")
	h.write(variables+mark, "")
	h.want("put n2", "7", "")
	h.wantFile(variables, "second")
}

func TestTPMIsStoredEncrypted(t *testing.T) {
	const live, saved, secret = "swtpm/0c1d/tpm2/tpm2-00.permall", "100/7/tpm/tpm2-00.permall", "the key of the disk"
	h := newFilesHost(t)
	h.write(live, secret)
	h.write("domains", "<domain id='1'>\n  <name>one-7</name>\n  <uuid>0c1d</uuid>\n      <one:system_datastore>"+h.dir+"//100/7</one:system_datastore>\n"+
		"      <backend type='emulator' version='2.0'/>\n</domain>\n")
	h.want("renew n1", "7", "7 ok\n")
	h.wantFile(saved, secret)
	copies, _ := filepath.Glob(h.store.Dir + "/*.sealed")
	if text, err := os.ReadFile(strings.Join(copies, "")); err != nil || bytes.Contains(text, []byte(secret)) {
		t.Errorf("the copy is %q: %v", text, err)
	}

	h.write(live, "written right before a reboot")
	if err := os.Chtimes(filepath.Join(h.dir, saved), time.Time{}, time.Now().Add(-time.Minute)); err != nil {
		t.Fatal(err)
	}
	h.want("restore n1", "7", "")
	h.wantFile(saved, "written right before a reboot")
	if err := os.RemoveAll(filepath.Join(h.dir, "100")); err != nil {
		t.Fatal(err)
	}
	h.want("put n2", "7", "")
	h.wantFile(saved, secret)

	h.store.Key[0]++ // the volume is restored into a new cluster
	h.want("list", "7", "")
	h.want("renew n2", "7", "7 ok\n")
	h.want("list", "7", "7 tpm\n")

	h.write("sudoers", "(ALL) NOPASSWD: ALL")
	h.write(live, "empty")
	h.want("put n3", "7", "would not restore a TPM")
	h.want("renew n2", "7", "would not restore a TPM")
}

func TestFilesOfARunningVMAreNotReplaced(t *testing.T) {
	h := newHostWithUEFI(t)
	h.write(variables, "in use")
	h.write("names", "one-7\n")
	h.want("put n2", "7", "the VM runs there")
	h.wantFile(variables, "in use")
}

func TestOnlyFilesInTheDirectoryOfTheVMAreCopied(t *testing.T) {
	for _, path := range []string{"100/8/kernel", "nvram/one-7_VARS.fd", "100/8/../7/kernel", "images/7/kernel"} {
		h := newFilesHost(t)
		h.write(path, "foreign")
		h.runs(7, "<kernel>"+h.dir+"/"+path+"</kernel>")
		h.want("renew n1", "7", "7 ok\n")
		h.want("list", "7", "")
	}
}

func TestMissingFileLeavesNoPartialCopy(t *testing.T) {
	h := newFilesHost(t)
	h.write("100/7/kernel", "linux")
	h.runs(7, fmt.Sprintf("<kernel>%s/100/7/kernel</kernel><initrd>%[1]s/100/7/initrd</initrd>", h.dir))
	h.want("renew n1", "7", "initrd: the file does not exist")
	h.want("list", "7", "")
}
