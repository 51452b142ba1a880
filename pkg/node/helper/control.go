package helper

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Request is one line to `keeponed helper blocklist`, which keeps a control connection to Ceph.
// Exactly one of the pointers is set.
type Request struct {
	ID      uint64
	Limit   time.Duration   // timeout of the helper
	Inspect *Inspect        `json:",omitempty"`
	Check   *Check          `json:",omitempty"`
	CutOff  *storage.CutOff `json:",omitempty"`
	Costs   *storage.Costs  `json:",omitempty"`
	OSDs    *storage.OSDs   `json:",omitempty"`
	Survey  *storage.Survey `json:",omitempty"`
	Health  *storage.Health `json:",omitempty"`
	NoOut   *storage.NoOut  `json:",omitempty"`
}

// Response is the response to the Request with the same ID.
type Response struct {
	ID      uint64
	Failure *fault.Failure     `json:",omitempty"`
	Image   *storage.Image     `json:",omitempty"`
	Checked *storage.Checked   `json:",omitempty"`
	CutOff  *storage.CutOffDid `json:",omitempty"`
	Cost    *storage.Cost      `json:",omitempty"`
	Up      *storage.Up        `json:",omitempty"`
	Survey  *ceph.Survey       `json:",omitempty"`
	Health  *ceph.Health       `json:",omitempty"`
}

// Inspect opens an image read-only and reports its state.
type Inspect struct {
	Volume core.VolumeSpec
	// AsNewClient makes the helper get the newest OSD map from the monitors first, as a start does. Ceph does not send
	// it to an open connection, which still gets responses from OSDs that are marked down, and without any monitor.
	AsNewClient bool `json:",omitempty"`
}

// Check tests what a start needs, on a new connection: permissions to the image's pools and to Ceph's blocklist,
// free space, and safe settings.
type Check struct {
	Volume core.VolumeSpec
}
