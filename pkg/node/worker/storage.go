package worker

import "github.com/keepone-ha/keepone/internal/base/storage"

// The requests and results of the storage drivers. Package storage describes their fields.
type (
	// Ceph contains the settings for a connection to Ceph.
	Ceph = storage.Ceph
	// Volume is a service's volume, with its mount point on this node.
	Volume = storage.Volume
	// Rollback is a rollback request in the metadata of an image.
	Rollback = storage.Rollback
	// Image is the result of Inspect.
	Image = storage.Image
	// Checked is the result of Check.
	Checked = storage.Checked
	// CutOff requests the storage proof (I6).
	CutOff = storage.CutOff
	// CutOffDid is the result of CutOff.
	CutOffDid = storage.CutOffDid
	// Costs queries what Ceph would lose with a machine's monitors and OSDs.
	Costs = storage.Costs
	// Cost is the result of Costs.
	Cost = storage.Cost
	// OSDs queries the OSDs of a machine, and optionally marks them down.
	OSDs = storage.OSDs
	// Up is the result of OSDs.
	Up = storage.Up
	// Survey queries where Ceph's daemons and the volumes' data are.
	Survey = storage.Survey
	// Health queries the health of Ceph, and the OSDs on some nodes.
	Health = storage.Health
	// NoOut sets or clears the noout flag of OSDs.
	NoOut = storage.NoOut
)

// CephTimeout is the default timeout of one request to Ceph.
const CephTimeout = storage.CephTimeout

// AdoptionUndone is the value of Image.Adoption after an adoption was undone.
const AdoptionUndone = storage.AdoptionUndone

// CopyReason returns the message for an image that is a mirror's read-only copy.
func CopyReason(name string) string { return storage.CopyReason(name) }
