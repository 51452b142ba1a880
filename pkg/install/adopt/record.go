package adopt

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Step is the progress of an adoption. A step is saved to disk before its first effect.
type Step string

// The steps of an adoption.
const (
	Copying   Step = "copying"   // the old front-end runs, or starts again by itself
	Switching Step = "switching" // all data is in the volume, and the old machine is told to hand over
	Moved     Step = "moved"     // the old front-end does not start again, and keepone may start its own
	Starting  Step = "starting"  // the volume is complete, and keepone starts its front-end
	Running   Step = "running"   // keepone runs the front-end, and an undo is possible
	Undoing   Step = "undoing"   // keepone's front-end stops, then the old one starts
	Restoring Step = "restoring" // only some servers of a zone confirmed the switch, so all are started again
)

// Record is what this node knows about an adoption. The old machine has its own record.
type Record struct {
	ID      string
	Target  string // user and host, as for ssh
	Service core.ServiceName
	Step    Step
	Began   time.Time
	Size    uint64       // of the volume
	Yield   []netip.Addr // addresses that move to the container
	Before  Answers      // of OpenNebula, right before the switch
	Changed time.Time    // old machine's time when the last pass of the copy began
	Written time.Time    // this node's time of the last sync of the volume
	Exact   bool         // no file has an old end that an update in place left: see canUpdateInPlace

	Zone     *Zone  `json:",omitempty"` // nil for a single front-end
	Database string `json:",omitempty"` // the other machine on which the database stays
}

// ErrNone is returned if there is no adoption of a service on this node.
var ErrNone = errors.New("no adoption has begun on this node")

// Lock makes this process the only one that works on the adoption in dir.
func Lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory: %w", err)
	}
	file, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("lock adoption: %w", err)
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(errors.New("another keepone adopt is running for this service"), file.Close())
	}
	return func() { _ = file.Close() }, nil
}

// The record of a zone has its own name. A version of keepone that knows no zones would otherwise continue the
// adoption with one server, and leave the others running.
const (
	recordFile     = "record.json"
	zoneRecordFile = "zone.json"
)

// Load reads the record in an adoption's directory.
func Load(dir string) (Record, error) {
	var r Record
	text, err := os.ReadFile(filepath.Join(dir, zoneRecordFile))
	if errors.Is(err, os.ErrNotExist) {
		text, err = os.ReadFile(filepath.Join(dir, recordFile))
	}
	if errors.Is(err, os.ErrNotExist) {
		return r, ErrNone
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err == nil && r.Zone != nil && !slices.ContainsFunc(r.Zone.Servers, func(s Server) bool { return s.ID == r.Zone.Source }) {
		err = fmt.Errorf("%s in %s does not list the server that is copied", zoneRecordFile, dir)
	}
	if err != nil {
		return r, fmt.Errorf("read adoption: %w", err)
	}
	return r, nil
}

// save returns when the record is on disk.
func (r Record) save(dir string) error {
	name := recordFile
	if r.Zone != nil {
		name = zoneRecordFile
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, name), append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write adoption: %w", err)
	}
	return nil
}

// forget removes the adoption's directory. It removes the record first, so that an interruption leaves no record
// without its keys.
func forget(dir string) error {
	for _, name := range []string{recordFile, zoneRecordFile} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove adoption: %w", err)
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove adoption: %w", err)
	}
	return nil
}
