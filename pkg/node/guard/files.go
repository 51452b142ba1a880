package guard

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// runFiles are the files of a real run directory. It reads only those that have changed.
type runFiles struct {
	dir      string
	confFile string // empty: guard.conf in dir
	conf     fileStamp
	records  map[core.ServiceName][2]fileStamp // of the record and its marks
}

// fileStamp differs if a file has changed or was replaced.
type fileStamp struct {
	ino   uint64
	mtime int64
	size  int64
}

func stampOf(path string) (fileStamp, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fileStamp{}, err
	}
	return fileStamp{st.Ino, st.Mtim.Nano(), st.Size}, nil
}

// Conf implements Files.
func (f *runFiles) Conf() (Conf, bool, error) {
	path := cmp.Or(f.confFile, filepath.Join(f.dir, confName))
	stamp, err := stampOf(path)
	isUnchanged := err == nil && stamp == f.conf
	isMissing := errors.Is(err, fs.ErrNotExist) // the daemon has not written it yet
	if isUnchanged || isMissing {
		return Conf{}, false, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return Conf{}, false, err
	}
	conf, err := ParseConf(text)
	if err != nil {
		return Conf{}, false, err
	}
	f.conf = stamp
	return conf, true, nil
}

// Records implements Files.
func (f *runFiles) Records(update func(core.ServiceName, release.Record, error) bool) (map[core.ServiceName]bool, error) {
	entries, err := os.ReadDir(release.ServicesDir(f.dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	present := make(map[core.ServiceName]bool, len(entries))
	for _, entry := range entries {
		service := core.ServiceName(entry.Name())
		present[service] = true
		f.readRecord(service, update)
	}
	for service := range f.records {
		if !present[service] {
			delete(f.records, service)
		}
	}
	return present, nil
}

func (f *runFiles) readRecord(service core.ServiceName, update func(core.ServiceName, release.Record, error) bool) {
	dir := release.Dir(f.dir, service)
	record, err := stampOf(filepath.Join(dir, release.RecordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return // the directory is made before the record: nothing has been started yet
	}
	marks, _ := stampOf(filepath.Join(dir, release.MarksFile))
	if f.records[service] == [2]fileStamp{record, marks} {
		return
	}
	r, err := release.Load(f.dir, service)
	if update(service, r, err) {
		f.records[service] = [2]fileStamp{record, marks}
	}
}

// LoadLeases implements Files.
func (f *runFiles) LoadLeases() ([]byte, error) {
	return os.ReadFile(filepath.Join(f.dir, leasesName))
}

// SaveLeases implements Files.
func (f *runFiles) SaveLeases(text []byte) error {
	return atomicfile.Write(filepath.Join(f.dir, leasesName), text, 0o600)
}

// RemoveState removes what a guard keeps for the next one.
func RemoveState(runDir string) error {
	err := errors.Join(os.RemoveAll(filepath.Join(runDir, leasesName)), os.RemoveAll(filepath.Join(runDir, confName)))
	err = errors.Join(err, os.RemoveAll(filepath.Join(runDir, membersName)))
	if err != nil {
		return fmt.Errorf("remove state of guard: %w", err)
	}
	return nil
}
