package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Format is the version of the manifests.
const Format = 1

// MaxDocument is the size in bytes of the largest document that a manifest contains, as JSON. Every release reads such a manifest,
// and it fits into an argument of `rbd` and `restic`.
const MaxDocument = 40 << 10

// Backup is the manifest of one backup. Its JSON is stored, see docs/dev/formats.md.
type Backup struct {
	Format    int              `json:"format"`
	Service   core.ServiceName `json:"service"`
	Number    int              `json:"number"` // rises by one with each backup of the service in this directory
	Time      time.Time        `json:"time"`   // of the snapshot
	Snapshot  string           `json:"snapshot"`
	Base      string           `json:"base,omitempty"` // snapshot of the backup that comes before; empty if it is a full one
	Image     string           `json:"image"`
	ImageSize uint64           `json:"imageSize"`
	File      string           `json:"file"`
	Size      uint64           `json:"size"`
	SHA256    string           `json:"sha256"`
	// Document is the cluster document without its passwords. It is empty in a backup of 0.4.4 or earlier, and above MaxDocument.
	Document string `json:"document,omitempty"`
	// Cluster is the cluster's ID, and Volume the UUID of the file system. Both are empty in a backup of 0.5.0 or earlier.
	Cluster string `json:"cluster,omitempty"`
	Volume  string `json:"volume,omitempty"`
	// StoredSize is the size of an encrypted file. Size and SHA256 describe its content.
	StoredSize uint64    `json:"storedSize,omitempty"`
	Verified   time.Time `json:"verified,omitzero"` // when it was last read again
	Damage     string    `json:"damage,omitempty"`  // what a verification or a restore has found

	// Problem is why the backup can't be used: its Damage, or a part that is missing.
	Problem string `json:"-"`
}

// Full reports whether the backup needs no earlier one.
func (b Backup) Full() bool { return b.Base == "" }

// List contains the backups of one service in one directory, the oldest first.
type List []Backup

// Sort puts the oldest backup first.
func (l List) Sort() {
	slices.SortFunc(l, func(a, b Backup) int { return cmp.Compare(a.Number, b.Number) })
}

// ParseManifest reads a manifest. It returns ErrDamaged if it is invalid, and another error if a later version wrote it.
func ParseManifest(text []byte) (Backup, error) {
	var b Backup
	err := json.Unmarshal(text, &b)
	isComplete := b.Format >= 1 && b.Number >= 1 && b.File != ""
	switch {
	case err == nil && b.Format > Format:
		return b, fmt.Errorf("a backup has format %d, but this version supports format %d", b.Format, Format)
	case err != nil || !isComplete:
		return Backup{}, fmt.Errorf("manifest of a backup: %w", ErrDamaged)
	}
	b.Problem = b.Damage
	return b, nil
}

// Chain returns the backups that restore the i-th one, the full one first. It returns an error if one
// of them is damaged or missing.
func (l List) Chain(i int) ([]Backup, error) {
	var chain []Backup
	for {
		b := l[i]
		if b.Problem != "" {
			return nil, fmt.Errorf("backup %d: %s", b.Number, b.Problem)
		}
		chain = append(chain, b)
		if b.Full() {
			slices.Reverse(chain)
			return chain, nil
		}
		earlier := slices.IndexFunc(l[:i], func(e Backup) bool { return e.Snapshot == b.Base })
		if earlier < 0 {
			return nil, fmt.Errorf("backup %d is incremental, and its base backup is missing", b.Number)
		}
		i = earlier
	}
}

// At returns the chain of the newest usable backup that is not newer than t. The zero time stands for
// now.
func (l List) At(t time.Time) ([]Backup, error) {
	var first error
	for i, b := range slices.Backward(l) {
		if !t.IsZero() && b.Time.After(t) {
			continue
		}
		chain, err := l.Chain(i)
		if err == nil {
			return chain, nil
		}
		first = cmp.Or(first, err)
	}
	if first != nil {
		return nil, fmt.Errorf("no backup can be used: %w", first)
	}
	if len(l) == 0 {
		return nil, fmt.Errorf("there is no backup")
	}
	return nil, fmt.Errorf("there is no backup of %s or before: the oldest is of %s", t.UTC().Format(time.RFC3339), l[0].Time.UTC().Format(time.RFC3339))
}

// Policy determines when a full backup is made, and how many are kept.
type Policy struct {
	FullAfter int // number of incremental backups after which the next one is full
	Keep      int // number of full backups that are kept, with the incremental ones after each
	// AllComplete means that the destination stores each backup as a full one, although it receives only the changes.
	AllComplete bool
}

// DefaultPolicy suits a daily backup: a month is kept at least.
var DefaultPolicy = Policy{FullAfter: 30, Keep: 2}

// Plan is what the next backup does.
type Plan struct {
	Number   int
	Snapshot string // to take
	Base     string // snapshot that the image has, and the newest backup too; empty: make a full backup
	Why      string // reason for a full backup
	// Unused lists the snapshots that interrupted backups to this directory have left.
	Unused []string
}

// snapshotName returns the name of a backup's snapshot. It contains the directory's ID, because each directory
// needs a base of its own.
func snapshotName(id string, number int) string {
	return fmt.Sprintf("%s%d", snapshotPrefix(id), number)
}

func snapshotPrefix(id string) string { return "keepone.backup-" + id + "-" }

// Next plans the next backup. snapshots are those that the image has.
func (l List) Next(id string, snapshots []string, policy Policy) Plan {
	p := Plan{Number: 1}
	newest := len(l) - 1
	if newest >= 0 {
		p.Number = l[newest].Number + 1
	}
	p.Snapshot = snapshotName(id, p.Number)
	if newest < 0 {
		p.Why = "it is the first one"
	} else if chain, err := l.Chain(newest); err != nil {
		p.Why = err.Error()
	} else if base := l[newest].Snapshot; !slices.Contains(snapshots, base) {
		p.Why = fmt.Sprintf("the image no longer has the snapshot %s of the last backup", base)
	} else if len(chain) > policy.FullAfter && !policy.AllComplete {
		p.Why = fmt.Sprintf("the last full one is %d backups old", len(chain))
	} else {
		p.Base = base
	}
	last := "" // it stays until there is a newer backup
	if newest >= 0 {
		last = l[newest].Snapshot
	}
	p.Unused = Unused(id, snapshots, last)
	return p
}

// Unused returns the snapshots of a directory that no further backup needs if the newest backup is
// that of the named snapshot.
func Unused(id string, snapshots []string, newest string) []string {
	var unused []string
	for _, name := range snapshots {
		if strings.HasPrefix(name, snapshotPrefix(id)) && name != newest {
			unused = append(unused, name)
		}
	}
	return unused
}

// Expired returns the backups that the policy does not keep, in the order in which to remove them: an
// interruption leaves only complete chains. Only backups that can be restored count as kept.
//
// At least as many backups stay as the policy keeps when all goes well. So a full backup out of turn, as after a restore
// or damage, does not shorten the history. No clock has a part in this.
func (l List) Expired(policy Policy) []Backup {
	keep := max(policy.Keep, 1)
	if l.hasSeveralVolumes() { // the first backup after a claim must not replace all others
		keep = max(keep, 2)
	}
	least := (keep-1)*(policy.FullAfter+1) + 1
	usable, full := 0, 0
	for i, b := range slices.Backward(l) {
		if _, err := l.Chain(i); err != nil {
			continue
		}
		usable++
		if !b.Full() {
			continue
		}
		full++
		if full >= keep && usable >= least {
			old := slices.Clone(l[:i])
			slices.Reverse(old)
			return old
		}
	}
	return nil
}

func (l List) hasSeveralVolumes() bool {
	return slices.ContainsFunc(l, func(b Backup) bool { return b.Volume != "" && b.Volume != l[len(l)-1].Volume })
}

// Wanted is the request to create an image from backups. It fails if the image exists.
type Wanted struct {
	From    core.BackupPlace
	Service core.ServiceName
	At      time.Time // the newest backup that is not newer; zero: the newest one
}
