package lab

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file puts a container with a real OpenNebula in the place of the stand-in.

const (
	// frontendVariable is set by FRONTEND of the Makefile.
	frontendVariable = "KEEPONE_LAB_FRONTEND"

	// FrontendPassword is that of oneadmin in every front-end of a lab.
	FrontendPassword = "hush-frontend"
	// Session is oneadmin's login.
	Session = "oneadmin:" + FrontendPassword

	// GuestImage is the disk of the lab's guest in a real front-end.
	GuestImage = "/var/tmp/lab-guest.img"

	oneadminHome = "/var/lib/one"
)

// FrontendFile returns the tar file that FRONTEND names, or "".
func FrontendFile() string { return os.Getenv(frontendVariable) }

// HasRealFrontend reports whether the lab runs a real OpenNebula.
func (l *Lab) HasRealFrontend() bool { return l.opts.Frontend != "" }

// PrepareRealFrontend checks the file of FRONTEND, and gets what its KVM hosts need into a lab's work folder. It runs on the
// machine itself, and does nothing without FRONTEND.
func PrepareRealFrontend(ctx context.Context, work string) error {
	if FrontendFile() == "" {
		return nil
	}
	if _, err := os.Stat(FrontendFile()); err != nil {
		return fmt.Errorf("read FRONTEND: %w", err)
	}
	if lacks := missingTools(kvmHostTools); len(lacks) > 0 {
		return fmt.Errorf("prepare KVM hosts: %s", strings.Join(lacks, "; "))
	}
	if err := GetSSHServer(ctx, work); err != nil {
		return fmt.Errorf("prepare KVM hosts: %s", err.Error()) // not a Skip, because the caller has asked for this front-end
	}
	if _, err := RunTool(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "oneadmin", "-f", oneadminKey(work)); err != nil {
		return err
	}
	return assembleGuest(ctx, filepath.Join(work, filepath.Base(GuestImage)))
}

// PrepareFrontendAndGuests is PrepareRealFrontend. Without FRONTEND it prepares the stand-in's guests, if they are needed.
func PrepareFrontendAndGuests(ctx context.Context, work string, needsGuests bool) error {
	if FrontendFile() == "" && needsGuests {
		return PrepareVMs(ctx, work)
	}
	return PrepareRealFrontend(ctx, work)
}

func oneadminKey(work string) string { return filepath.Join(work, "oneadmin-key") }

// RealTarball writes the container of FRONTEND as it runs in the lab. It returns the size of the file.
func (l *Lab) RealTarball(path string) (size int64, err error) {
	in, err := os.Open(l.opts.Frontend)
	if err != nil {
		return 0, fmt.Errorf("read FRONTEND: %w", err)
	}
	defer in.Close()
	out, err := os.Create(path)
	if err != nil {
		return 0, fmt.Errorf("make tarball: %w", err)
	}
	defer func() { err = errors.Join(err, out.Close()) }()

	t := &tarWriter{w: tar.NewWriter(out)}
	own := l.filesOfRealFrontend(t)
	if err := copyContainer(t, tar.NewReader(in), own); err != nil {
		return 0, fmt.Errorf("read %s: %w. FRONTEND takes an uncompressed tar file, see docs/dev/real-frontend.md", l.opts.Frontend, err)
	}
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if strings.HasPrefix(name, "rootfs"+oneadminHome) {
			t.owned(name, own[name], 0o600, oneadmin)
		} else {
			t.file(name, own[name], 0o644)
		}
	}
	if err := errors.Join(t.err, t.w.Close()); err != nil {
		return 0, fmt.Errorf("write tarball: %w", err)
	}
	return out.Seek(0, io.SeekCurrent)
}

// filesOfRealFrontend returns the files that the lab replaces in the container, by their names in the archive.
func (l *Lab) filesOfRealFrontend(t *tarWriter) map[string]string {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		t.fail(err)
		return string(text)
	}
	const keys = "rootfs" + oneadminHome + "/.ssh/"
	return map[string]string{
		"config":                systemConfig + "lxc.uts.name = one\n",
		"rootfs/etc/hostname":   "one\n",
		"rootfs/etc/hosts":      l.hostNames() + ServiceAddress(1) + " one\n",
		"rootfs" + GuestImage:   read(filepath.Join(l.Work, filepath.Base(GuestImage))),
		keys + "id_ed25519":     read(oneadminKey(l.Work)),
		keys + "id_ed25519.pub": read(oneadminKey(l.Work) + ".pub"),
		keys + "known_hosts":    "",
	}
}

// kvmDomainType is the line of oned.conf that makes the driver kvm ask libvirt for hardware virtualization. The lab's nodes
// have none. The driver qemu is no substitute, because it runs only one action at a time on a host.
var kvmDomainType = regexp.MustCompile(`(?m)^(\s*TYPE\s*=\s*)"kvm"`)

// copyContainer copies an archive without the replaced files, and with VMs that are emulated.
func copyContainer(t *tarWriter, from *tar.Reader, replaced map[string]string) error {
	const onedConf = "rootfs/etc/one/oned.conf"
	hasOned := false
	for {
		h, err := from.Next()
		if errors.Is(err, io.EOF) && !hasOned {
			return errors.New("it contains no " + onedConf)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := filepath.Clean(h.Name)
		if _, isReplaced := replaced[name]; isReplaced {
			continue
		}
		content := io.Reader(from)
		if name == onedConf {
			hasOned = true
			text, err := io.ReadAll(from)
			if err != nil {
				return err
			}
			text = kvmDomainType.ReplaceAll(text, []byte(`$1"qemu"`))
			h.Size = int64(len(text))
			content = bytes.NewReader(text)
		}
		t.header(h)
		if _, err := io.Copy(t.w, content); err != nil {
			return err
		}
	}
}
