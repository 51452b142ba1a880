package release

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Record is what was started for a service on this node. The starter saves it before its first
// effect, and again with each thing that it learns. So a stop can remove everything, at whatever
// step the starter has died (I7).
type Record struct {
	Service         core.ServiceName
	Epoch           core.Epoch
	BootID          core.BootID `json:"Instance"`
	Run             int         `json:"Attempt"` // rises with each restart within the grant
	Cgroups         Cgroups
	Storage         Storage
	Mapper          Process // zero until it is running. mapper.json has it too
	Init            Process // the container's init. Zero until it is running
	HaltSignal      int     // asks the init to shut down. 0: there is no such signal
	Network         Network
	ShutdownTimeout time.Duration `json:"StopLimit"` // for the container to shut down before it is killed
	Marks           Marks         `json:"-"`         // of this epoch and run. They have a file of their own
}

// Cgroups are absolute paths on cgroup v2.
type Cgroups struct {
	Container string `json:"Run"` // of the container and of the process that starts it. Containment kills all of it
	Mapper    string `json:"Map"` // of the mapper, which containment leaves alone
}

// Kind is how the image becomes a block device.
type Kind string

// The kinds of device.
const (
	KindLoop Kind = "loop" // a mapper in user space, with a FUSE file and a loop device
	KindKRBD Kind = "krbd" // the kernel's client
	KindLUN  Kind = "lun"  // devices of the device mapper over a LUN. Its key stays after a stop
)

// ByKernel reports whether no process serves the device.
func (k Kind) ByKernel() bool { return k == KindKRBD || k == KindLUN }

// Storage is what exists of the volume on this node.
type Storage struct {
	Mount   string // mount point. It is set before anything is mounted
	Kind    Kind
	Device  string // /dev/loopN or /dev/rbdN. Empty until it is known
	FuseDir string // of KindLoop
	Pool    string // with Image, it identifies a kernel mapping whose Device was never saved
	Image   string
	// Namespace of the image within its pool.
	Namespace     string `json:",omitempty"`
	Address       string // storage client address IP:0/NONCE
	ExternalMount bool   `json:"Kept"`              // a cluster manager mounts the device
	NoCacheReason string `json:"NoCache,omitempty"` // why the configured cache is not used
	// Took is how long the start needed to map and mount the volume. It is 0 if an older version started it.
	Took time.Duration `json:",omitempty"`
}

// Network is the container's links on the host.
type Network struct {
	Links     []string // host ends
	Bridge    string
	VLAN      int `json:",omitempty"`
	MAC       string
	Addresses []netip.Prefix
}

// Save writes the record. Readers see either the old or the new one.
func (r Record) Save(runDir string) error {
	if err := checkName(r.Service); err != nil {
		return fmt.Errorf("save record: %w", err)
	}
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("encode record: %w", err)
	}
	dir := Dir(runDir, r.Service)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create record directory: %w", err)
	}
	if err := atomicfile.Write(filepath.Join(dir, RecordFile), text, 0o600); err != nil {
		return fmt.Errorf("save record: %w", err)
	}
	return nil
}

// Load reads the record of a service with its marks and with the container's current init. It
// returns fs.ErrNotExist if the service was not started in this boot.
func Load(runDir string, service core.ServiceName) (Record, error) {
	r, err := load(runDir, service)
	if err != nil {
		return r, err
	}
	return system().withCurrentInit(runDir, r), nil
}

func load(runDir string, service core.ServiceName) (Record, error) {
	if err := checkName(service); err != nil {
		return Record{}, fmt.Errorf("load record: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(Dir(runDir, service), RecordFile))
	if err != nil {
		return Record{}, fmt.Errorf("load record: %w", err)
	}
	var r Record
	if err := json.Unmarshal(text, &r); err != nil {
		return Record{}, fmt.Errorf("decode record of %s: %w", service, err)
	}
	if r.Service != service {
		return Record{}, fmt.Errorf("decode record of %s: it belongs to service %q", service, r.Service)
	}
	r.Marks, err = ReadMarks(runDir, service, r.Epoch, r.Run)
	return r, err
}

// List loads all records of this boot. With an error it returns those that could be read. The
// others may exist.
func List(runDir string) ([]Record, error) {
	entries, err := os.ReadDir(ServicesDir(runDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list records: %w", err)
	}
	var records []Record
	var errs []error
	for _, entry := range entries {
		r, err := Load(runDir, core.ServiceName(entry.Name()))
		switch {
		case errors.Is(err, fs.ErrNotExist): // the directory is made before the record: nothing was started yet
		case err != nil:
			errs = append(errs, err)
		default:
			records = append(records, r)
		}
	}
	return records, errors.Join(errs...)
}
