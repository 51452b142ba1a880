package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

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
	h := &filesHost{t: t, dir: t.TempDir(), store: store.Store{Dir: filepath.Join(t.TempDir(), "copies")}}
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
	h.want("put n2", "7", "")
	h.wantFile(variables, "second")
	h.wantFile("100/7/kernel", "linux")
	h.want("keep", "", "")
	h.want("list", "7", "")
	h.want("put n2", "7", "VM 7 has no copy")
}

func TestFileThatChangesDuringItsCopyKeepsTheEarlierOne(t *testing.T) {
	h := newHostWithUEFI(t)
	h.write(variables, "half")
	h.afterRead = `echo rest >>"$1"`
	h.want("renew n1", "7", "the file has changed during the copy")
	h.want("put n2", "7", "")
	h.wantFile(variables, "first\x00keepone-end\n")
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
	h.want("renew n1", "7", "initrd: file does not exist")
	h.want("list", "7", "")
}
