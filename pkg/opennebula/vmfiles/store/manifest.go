package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// The kinds of files. The first two are a state, which the guest changes.
const (
	KindVariables = "nvram"
	KindTPM       = "tpm"
	KindKernel    = "kernel"
	KindInitrd    = "initrd"
)

// The reasons for which the copy of a state needs an operator's decision.
const (
	// Outdated means that a newer state could not be copied, or that the volume has been reverted since.
	Outdated = "outdated"
	// Differs means that the VM has been started with a state that does not descend from the copy.
	Differs = "differs"
)

const (
	// unmarkedFormat has only Files, and no marks on the hosts.
	unmarkedFormat = 1
	manifestFormat = 2
)

// File is one file of a VM.
type File struct {
	Kind string
	Path string // from which a start reads it
	// Live is the file that the running VM writes, if that is another one.
	Live   string `json:",omitempty"`
	Size   int64
	Stamp  string // changes with the content on one host
	SHA256 string `json:",omitempty"`
	KeyID  string `json:",omitempty"` // of an encrypted copy
}

func (f File) isState() bool { return f.Kind == KindVariables || f.Kind == KindTPM }

// manifest lists the copies of one VM.
type manifest struct {
	Format int
	Files  []File
	Turn   string `json:",omitempty"` // Store.Turn when the copies were last known to be current
	Doubt  string `json:",omitempty"`
	// IsDropped means that an operator has given up the copy of the state. The VM may start without it.
	IsDropped bool `json:",omitempty"`
}

func (m manifest) file(kind string) (File, bool) {
	at := slices.IndexFunc(m.Files, func(f File) bool { return f.Kind == kind })
	if at < 0 {
		return File{}, false
	}
	return m.Files[at], true
}

func (s Store) manifestPath(vm int) string { return filepath.Join(s.Dir, strconv.Itoa(vm)+".json") }

// manifestOf returns the manifest of a VM without the copies that the key does not open, or an empty one.
func (s Store) manifestOf(vm int) (manifest, error) {
	text, err := os.ReadFile(s.manifestPath(vm))
	if errors.Is(err, fs.ErrNotExist) {
		return manifest{}, nil
	}
	if err != nil {
		return manifest{}, err
	}
	var m manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return manifest{}, fmt.Errorf("read %s: %w", s.manifestPath(vm), err)
	}
	if m.Format != manifestFormat && m.Format != unmarkedFormat {
		return manifest{}, fmt.Errorf("%s has format %d, expected %d", s.manifestPath(vm), m.Format, manifestFormat)
	}
	m.Files = slices.DeleteFunc(m.Files, func(f File) bool { return f.KeyID != "" && len(s.Key) > 0 && f.KeyID != s.keyID() })
	return m, nil
}

func (s Store) setManifest(vm int, m manifest) error {
	return s.write(func(w io.Writer) (string, error) { return s.manifestPath(vm), json.NewEncoder(w).Encode(m) })
}

// doubtOf returns why the copy of a state must not be used, or "".
func (s Store) doubtOf(m manifest) string {
	switch {
	case !slices.ContainsFunc(m.Files, File.isState):
		return ""
	case m.Doubt == "" && m.Turn != s.Turn:
		return Outdated
	}
	return m.Doubt
}

// Describe returns the kinds of files without which a VM need not wait, and the doubt about its state, if any.
func (s Store) Describe(vm int) ([]string, error) {
	m, err := s.manifestOf(vm)
	var words []string
	for _, file := range m.Files {
		words = append(words, file.Kind)
	}
	if m.IsDropped {
		words = append(words, KindVariables, KindTPM)
	}
	if doubt := s.doubtOf(m); doubt != "" {
		words = append(words, doubt)
	}
	return words, err
}

// Trust records an operator's decision to use the copy of a VM's state.
func (s Store) Trust(vm int) error {
	return s.change(vm, func(m *manifest) error {
		if !slices.ContainsFunc(m.Files, File.isState) {
			return fmt.Errorf("VM %d has no copy of UEFI variables or a TPM", vm)
		}
		return nil
	})
}

// Drop records an operator's decision to do without the copy of a VM's state. The next Renew copies the state that the VM has then.
func (s Store) Drop(vm int) error {
	return s.change(vm, func(m *manifest) error {
		m.Files = slices.DeleteFunc(m.Files, File.isState)
		m.IsDropped = true
		return nil
	})
}

// change edits a manifest, and removes its doubt. It waits for a Renew, which would overwrite that.
func (s Store) change(vm int, edit func(*manifest) error) error {
	unlock, err := s.lock(unix.LOCK_EX)
	if err != nil {
		return err
	}
	defer unlock()
	m, _ := s.manifestOf(vm) // a damaged one has no copy
	if err := edit(&m); err != nil {
		return err
	}
	return s.setManifest(vm, manifest{Format: manifestFormat, Files: m.Files, Turn: s.Turn, IsDropped: m.IsDropped})
}
