package release

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Mapper is what the mapper of a service writes about itself into mapper.json.
type Mapper struct {
	Process           // the mapper's own
	Address    string // storage client address IP:0/NONCE
	Device     string // /dev/loopN or /dev/rbdN
	Connection uint32 // FUSE connection: minor number of the mount's device. 0 for a kernel mapping
	Image      string // pool[/namespace]/image
}

// MapperExit is what a mapper writes into mapper-exit.json as its last act. The volume is vacated only if it
// reports flushed and unlocked, with no error.
type MapperExit struct {
	Process         // the mapper's own, so that an old file is not taken for a new mapper's
	Flushed  bool   `json:"flushed"`  // all writes that it acknowledged are in the cluster (I8)
	Unlocked bool   `json:"unlocked"` // it released the exclusive lock itself
	IOErrors uint64 `json:"ioErrors"` // failed reads, writes, flushes and discards since it started
}

// Clean reports whether the mapper has lost nothing and holds no lock.
func (e MapperExit) Clean() bool { return e.Flushed && e.Unlocked && e.IOErrors == 0 }

// SaveMapper writes mapper.json for the calling process, and removes an earlier mapper's exit file.
// The mapper calls it before it opens the image, so that a mapper that dies with the lock is known.
// It calls it again when it knows its address, connection and device.
func SaveMapper(runDir string, service core.ServiceName, m Mapper) error {
	dir := Dir(runDir, service)
	if err := os.Remove(filepath.Join(dir, "mapper-exit.json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old mapper exit: %w", err)
	}
	self, err := Self()
	if err != nil {
		return fmt.Errorf("save mapper: %w", err)
	}
	m.Process = self
	return saveJSON(filepath.Join(dir, "mapper.json"), m)
}

// SaveRollback notes how much of the volume is rolled back, for operators who wait for it.
func SaveRollback(runDir string, service core.ServiceName, percent int) error {
	return saveJSON(filepath.Join(Dir(runDir, service), "rollback.json"), percent)
}

// LoadRollback returns what SaveRollback has noted. It returns 0 if no rollback is running.
func LoadRollback(runDir string, service core.ServiceName) int {
	percent := 0
	_ = loadJSON(filepath.Join(Dir(runDir, service), "rollback.json"), &percent) // there is none
	return percent
}

// SaveMapperExit writes mapper-exit.json for the calling process. It must not touch the image after
// that.
func SaveMapperExit(runDir string, service core.ServiceName, e MapperExit) error {
	self, err := Self()
	if err != nil {
		return fmt.Errorf("save mapper exit: %w", err)
	}
	e.Process = self
	return saveJSON(filepath.Join(Dir(runDir, service), "mapper-exit.json"), e)
}

// LoadMapper reads mapper.json. It returns fs.ErrNotExist if no mapper has written it.
func LoadMapper(runDir string, service core.ServiceName) (Mapper, error) {
	var m Mapper
	return m, loadJSON(filepath.Join(Dir(runDir, service), "mapper.json"), &m)
}

// LoadMapperExit reads mapper-exit.json. It returns fs.ErrNotExist if no mapper has written it.
func LoadMapperExit(runDir string, service core.ServiceName) (MapperExit, error) {
	var e MapperExit
	return e, loadJSON(filepath.Join(Dir(runDir, service), "mapper-exit.json"), &e)
}

func saveJSON(path string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", filepath.Base(path), err)
	}
	if err := atomicfile.Write(path, text, 0o600); err != nil {
		return fmt.Errorf("save %s: %w", filepath.Base(path), err)
	}
	return nil
}

func loadJSON(path string, v any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("load %s: %w", filepath.Base(path), err)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("decode %s: %w", filepath.Base(path), err)
	}
	return nil
}
