// Package store keeps copies of the files that a VM has only on its host: its UEFI variables, the state of its TPM, and a kernel and
// an initrd from the files datastore. It runs in the front-end's container, so the copies move and are rolled back together with
// OpenNebula's database.
//
//	store.go     the copies on the front-end's volume
//	manifest.go  which copies a VM has, and whether they may be used
//	sealed.go    the encryption of a TPM's state
//	host.go      lists the files on a host
//	scripts.go   reads and writes them
//	transfer.go  renews the copies, and puts them on a host
package store

import (
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// Dir contains ID.json for each VM, and the contents by their checksum, because many VMs share one kernel.
const Dir = "/var/lib/keepone-vm-files"

const (
	// KeyVariable and TurnVariable pass Store.Key in hexadecimal, and Store.Turn.
	KeyVariable  = "KEEPONE_FILES_KEY"
	TurnVariable = "KEEPONE_FILES_TURN"

	// volumeShare is the part of the volume that the copies may use, and that must stay free, because any user of OpenNebula
	// can add kernels.
	volumeShare = 10
)

// Store is the directory of the copies.
type Store struct {
	Dir string
	// Key encrypts the state of TPMs. It is kept outside of the volume. Without it such a state is neither copied nor used.
	Key []byte
	// Turn identifies the last rollback or restore of the volume, or is empty.
	Turn string
}

// FromEnvironment returns the store in Dir. It removes the key from the environment, which ssh would inherit.
func FromEnvironment() (Store, error) {
	key, err := hex.DecodeString(os.Getenv(KeyVariable))
	if err != nil {
		return Store{}, fmt.Errorf("read %s: %w", KeyVariable, err)
	}
	return Store{Dir: Dir, Key: key, Turn: os.Getenv(TurnVariable)}, os.Unsetenv(KeyVariable)
}

func (s Store) contentPath(file File) string {
	if file.Kind == KindTPM {
		return filepath.Join(s.Dir, file.SHA256+"."+file.KeyID+".sealed")
	}
	return filepath.Join(s.Dir, file.SHA256+".gz")
}

// addContent stores what fill writes, and returns the file with its checksum.
func (s Store) addContent(file File, fill func(io.Writer) error) (File, error) {
	err := s.write(func(w io.Writer) (string, error) {
		hash := sha256.New()
		var encoder io.WriteCloser
		if file.Kind == KindTPM {
			encoder = &sealer{key: s.Key, out: w}
			file.KeyID = s.keyID()
		} else {
			encoder, _ = gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		}
		if err := errors.Join(fill(io.MultiWriter(hash, encoder)), encoder.Close()); err != nil {
			return "", err
		}
		file.SHA256 = hex.EncodeToString(hash.Sum(nil))
		return s.contentPath(file), nil
	})
	return file, err
}

// readContent passes the content of a copy to use.
func (s Store) readContent(file File, use func(io.Reader) error) error {
	stored, err := os.Open(s.contentPath(file))
	if err != nil {
		return err
	}
	defer stored.Close()
	var content io.Reader
	if file.Kind == KindTPM {
		content, err = unseal(s.Key, stored)
	} else {
		content, err = gzip.NewReader(stored)
	}
	if err != nil {
		return err
	}
	return use(content)
}

// write creates a file atomically. fill returns its path. The file is on disk afterwards, because the front-end may be lost
// together with the VM's host. Package atomicfile can't do it, because the path may depend on the content.
func (s Store) write(fill func(io.Writer) (path string, err error)) error {
	file, err := os.CreateTemp(s.Dir, "new")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	path, err := fill(file)
	if err == nil {
		err = file.Sync()
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	return atomicfile.SyncDir(s.Dir)
}

// lock creates the directory, and locks it. Commands share the lock, except for Keep.
func (s Store) lock(how int) (unlock func(), err error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(s.Dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(dir.Fd()), how); err != nil { //nolint:gosec // a descriptor is small
		return nil, errors.Join(err, dir.Close())
	}
	return func() { _ = dir.Close() }, nil
}

// checkRoom returns an error if a file of that size would take too much of the volume.
func (s Store) checkRoom(size int64) error {
	var volume unix.Statfs_t
	if err := unix.Statfs(s.Dir, &volume); err != nil {
		return err
	}
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return err
	}
	var used int64
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			used += info.Size()
		}
	}
	share := int64(volume.Blocks) * volume.Bsize / volumeShare //nolint:gosec // no volume is that large
	free := int64(volume.Bavail) * volume.Bsize                //nolint:gosec // the same
	if used+size > share || free-size < share {
		return errors.New("the front-end's volume is too small for the copy")
	}
	return nil
}

// Keep removes the copies of all other VMs, and the contents that no VM needs. It does nothing while another command runs.
func (s Store) Keep(vms []int) error {
	if _, err := os.Stat(s.Dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	unlock, err := s.lock(unix.LOCK_EX | unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unlock()
	isNeeded := map[string]bool{}
	for _, vm := range vms {
		m, err := s.manifestOf(vm)
		if err != nil {
			return err
		}
		isNeeded[s.manifestPath(vm)] = true
		for _, file := range m.Files {
			isNeeded[s.contentPath(file)] = true
		}
	}
	entries, err := os.ReadDir(s.Dir)
	for _, entry := range entries {
		if path := filepath.Join(s.Dir, entry.Name()); !isNeeded[path] {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}
