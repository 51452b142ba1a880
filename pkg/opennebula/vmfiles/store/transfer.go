package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxFile is more than a kernel or an initrd of any distribution.
	maxFile = 512 << 20
	// maxTPM is several times the memory of a TPM.
	maxTPM = 1 << 20
	// hostTimeout limits one command, even if keeponed has stopped waiting for it.
	hostTimeout = 2 * time.Minute
	// attempts is how often Renew tries a VM, because its guest may write during the copy.
	attempts = 3
)

// Renew copies the files that have changed, for those of the VMs that run on the host. It returns a result for each of
// those VMs. After a failure a VM keeps its earlier copy.
func (s Store) Renew(ctx context.Context, host Host, vms []int) (map[int]error, error) {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	unlock, err := s.lock(unix.LOCK_SH)
	if err != nil {
		return nil, err
	}
	defer unlock()
	results := map[int]error{}
	for attempt := 0; len(vms) > 0; attempt++ {
		before := map[int]manifest{}
		for _, vm := range vms {
			before[vm], _ = s.manifestOf(vm) // a damaged one is replaced
		}
		listed, err := host.list(ctx, vms)
		if err != nil { // a host that has just been lost says nothing about the copies
			return results, err
		}
		vms = nil
		for vm, files := range listed {
			results[vm] = s.unlessRenewed(vm, before[vm], func() error {
				if attempt == attempts {
					return errors.Join(results[vm], s.noteOutdated(vm, files, before[vm]))
				}
				return s.renewVM(ctx, host, vm, files, before[vm])
			})
			if results[vm] != nil && attempt < attempts {
				vms = append(vms, vm)
			}
		}
	}
	return results, nil
}

// unlessRenewed calls renew while no other command renews the VM, unless one has done so since its manifest was read. The marks in a
// listing from that time would not name the newest copy.
func (s Store) unlessRenewed(vm int, before manifest, renew func() error) error {
	locks, err := os.OpenFile(filepath.Join(s.Dir, "locks"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer locks.Close()
	if err := unix.FcntlFlock(locks.Fd(), unix.F_OFD_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(vm), Len: 1}); err != nil {
		return err
	}
	if now, _ := s.manifestOf(vm); !reflect.DeepEqual(now, before) {
		return nil
	}
	return renew()
}

// noteOutdated records that the VM has a newer state than its copy.
func (s Store) noteOutdated(vm int, files []foundFile, known manifest) error {
	hasChanged := func(f foundFile) bool {
		copied, has := known.file(f.Kind)
		return f.isState() && has && copied.Stamp != f.Stamp
	}
	if known.Doubt != "" || !slices.ContainsFunc(files, hasChanged) {
		return nil
	}
	known.Doubt = Outdated
	return s.setManifest(vm, known)
}

func (s Store) renewVM(ctx context.Context, host Host, vm int, files []foundFile, known manifest) error {
	descends, err := s.descendsFrom(ctx, host, vm, files, known)
	if err != nil || (!descends && known.Doubt == Differs) {
		return err
	}
	if !descends {
		known.Doubt = Differs
		return s.setManifest(vm, known)
	}
	next := manifest{Format: manifestFormat, Turn: s.Turn}
	for _, file := range files {
		copied, _ := known.file(file.Kind)
		if copied, err = s.renewFile(ctx, host, file, copied); err != nil {
			return fmt.Errorf("copy %s: %w", file.Path, err)
		}
		next.Files = append(next.Files, copied)
	}
	isUnchanged := slices.Equal(next.Files, known.Files) && known.Doubt == "" && !known.IsDropped && known.Turn == s.Turn
	if isUnchanged && known.Format != unmarkedFormat {
		return nil
	}
	return s.setManifest(vm, next)
}

// descendsFrom reports whether the state of a running VM may replace its copy.
func (s Store) descendsFrom(ctx context.Context, host Host, vm int, files []foundFile, known manifest) (bool, error) {
	isForeign := func(f foundFile) bool {
		copied, has := known.file(f.Kind)
		return f.isState() && has && !slices.Contains(f.mark, copied.SHA256)
	}
	switch {
	case !slices.ContainsFunc(files, isForeign):
		return true, nil
	case known.Doubt == Differs:
		return false, nil
	case known.Format == unmarkedFormat, known.Turn != s.Turn: // no mark can name this copy
		return true, nil
	}
	var answer bytes.Buffer
	err := host.run(ctx, nil, &limitedWriter{&answer, maxListing}, incomingScript, fmt.Sprint("one-", vm))
	return answer.Len() > 0, err
}

// renewFile returns the current copy of a file. copied is its last one, or the zero value.
func (s Store) renewFile(ctx context.Context, host Host, file foundFile, copied File) (File, error) {
	current := copied
	var err error
	if copied.Path != file.Path || copied.Stamp != file.Stamp {
		current, err = s.fetch(ctx, host, file.File)
	}
	if err != nil || !file.isState() || slices.Equal(file.mark, []string{current.SHA256}) {
		return current, err
	}
	// The mark names both copies until the next round, because the manifest may not get written.
	mark := current.SHA256
	if copied.SHA256 != current.SHA256 && copied.SHA256 != "" {
		mark += " " + copied.SHA256
	}
	return current, host.run(ctx, nil, io.Discard, markScript, file.Path, mark)
}

func (s Store) fetch(ctx context.Context, host Host, file File) (File, error) {
	switch {
	case file.Stamp == "" && file.Kind == KindTPM:
		return File{}, fmt.Errorf("oneadmin can't read %s. OpenNebula needs swtpm_user = \"oneadmin\" in qemu.conf", file.Live)
	case file.Stamp == "":
		return File{}, errors.New("the file does not exist, or oneadmin can't read it")
	case file.Size > maxFile:
		return File{}, fmt.Errorf("it is larger than %d MiB", maxFile>>20)
	}
	if err := s.checkRoom(file.Size); err != nil {
		return File{}, err
	}
	return s.addContent(file, func(w io.Writer) error {
		if file.Kind == KindTPM {
			return host.run(ctx, nil, &limitedWriter{w, maxTPM}, readTPMScript, file.Path, file.Live)
		}
		return host.run(ctx, nil, &limitedWriter{w, file.Size}, readScript, file.Path, file.Stamp)
	})
}

// Put writes the copies of a VM to a host that does not run the VM.
func (s Store) Put(ctx context.Context, host Host, vm int) error {
	return s.put(ctx, host, vm, func(m manifest) ([]File, error) {
		switch doubt := s.doubtOf(m); {
		case len(m.Files) == 0 && !m.IsDropped:
			return nil, fmt.Errorf("VM %d has no copy", vm)
		case doubt != "":
			return nil, fmt.Errorf("the copy of VM %d is not used, because it is marked %q", vm, doubt)
		}
		return m.Files, nil
	})
}

// Restore is Put for the host on which the VM has last run. It writes only a state, and only if its copy is known to be the newest.
func (s Store) Restore(ctx context.Context, host Host, vm int) error {
	return s.put(ctx, host, vm, func(m manifest) ([]File, error) {
		if m.Format == unmarkedFormat || s.doubtOf(m) != "" {
			return nil, nil
		}
		return slices.DeleteFunc(m.Files, func(f File) bool { return !f.isState() }), nil
	})
}

func (s Store) put(ctx context.Context, host Host, vm int, choose func(manifest) ([]File, error)) error {
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	unlock, err := s.lock(unix.LOCK_SH)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := s.manifestOf(vm)
	if err != nil {
		return err
	}
	files, err := choose(m)
	for _, file := range files {
		role := ""
		if file.isState() {
			role = "state"
		}
		err := s.readContent(file, func(content io.Reader) error {
			return host.run(ctx, content, io.Discard, writeScript, file.Path, file.SHA256, fmt.Sprint("one-", vm), file.Live, role)
		})
		if err != nil {
			return fmt.Errorf("write %s: %w", file.Path, err)
		}
	}
	return err
}
