// Package store keeps copies of the files that a VM on Ceph has only on its host: its UEFI variables, and a kernel and an
// initrd from the files datastore. It runs in the front-end's container, so the copies move and are rolled back together with
// OpenNebula's database.
//
//	store.go     the copies on the front-end's volume
//	host.go      the scripts that run on a host
//	transfer.go  renews the copies, and puts them on a new host
package store

import (
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// Dir contains ID.json for each VM, and the compressed contents by their checksum, because many VMs share one kernel.
const Dir = "/var/lib/keepone-vm-files"

const (
	manifestFormat = 1
	contentSuffix  = ".gz"
	// volumeShare is the part of the volume that the copies may use, and that must stay free, because any user of OpenNebula
	// can add kernels.
	volumeShare = 10
)

// File is one file of a VM.
type File struct {
	Kind   string // the element in libvirt's XML: nvram, kernel or initrd
	Path   string // on the hosts
	Size   int64
	Stamp  string // changes with the content on one host
	SHA256 string `json:",omitempty"`
}

// manifest lists the files of one VM.
type manifest struct {
	Format int
	Files  []File
}

// Store is the directory of the copies.
type Store struct{ Dir string }

func (s Store) manifestPath(vm int) string { return filepath.Join(s.Dir, strconv.Itoa(vm)+".json") }

func (s Store) contentPath(sum string) string { return filepath.Join(s.Dir, sum+contentSuffix) }

// Files returns the files of a VM that have a copy.
func (s Store) Files(vm int) ([]File, error) {
	text, err := os.ReadFile(s.manifestPath(vm))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var m manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, fmt.Errorf("read %s: %w", s.manifestPath(vm), err)
	}
	if m.Format != manifestFormat {
		return nil, fmt.Errorf("%s has format %d, expected %d", s.manifestPath(vm), m.Format, manifestFormat)
	}
	return m.Files, nil
}

func (s Store) setFiles(vm int, files []File) error {
	return s.write(func(w io.Writer) (string, error) {
		return s.manifestPath(vm), json.NewEncoder(w).Encode(manifest{Format: manifestFormat, Files: files})
	})
}

// addContent stores what fill writes, and returns its checksum.
func (s Store) addContent(fill func(io.Writer) error) (sum string, err error) {
	err = s.write(func(w io.Writer) (string, error) {
		hash := sha256.New()
		packed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		if err := errors.Join(fill(io.MultiWriter(hash, packed)), packed.Close()); err != nil {
			return "", err
		}
		sum = hex.EncodeToString(hash.Sum(nil))
		return s.contentPath(sum), nil
	})
	return sum, err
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
		files, err := s.Files(vm)
		if err != nil {
			return err
		}
		isNeeded[s.manifestPath(vm)] = true
		for _, file := range files {
			isNeeded[s.contentPath(file.SHA256)] = true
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
