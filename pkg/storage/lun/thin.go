package lun

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// A thin volume has a volume group of LVM after the Area. No node finds that group on the LUN itself, only on a
// device that Attach has created. So no node activates it without the reservation.

// Names of logical volumes.
const (
	poolName   = "pool"
	volumeName = "volume"
	cloneName  = "clone"
)

const (
	// lvmConfig keeps LVM from the root disk and from dmeventd.
	lvmConfig = `backup{backup=0 archive=0} activation{monitoring=0}`
	// lvmTimeout is the only thing that kills an LVM command, because a killed command may leave the volume suspended.
	lvmTimeout = 2 * time.Minute
)

// Thin is the volume group of a LUN, on one device of this node. Its methods need the Lock.
type Thin struct {
	u      *Unit
	header Header
	name   string // of the device
	device string
}

// NewThin returns the header for a thin volume of a size. Its pool takes the whole LUN.
func (u *Unit) NewThin(size uint64) (Header, error) {
	h := Header{Size: u.size &^ (Area - 1), Group: "keepone_" + u.id, ThinSize: size}
	if need := (size + size/4 + 2*metadataSize(h.Size) + 4*Area) &^ (Area - 1); h.Size < need {
		return h, u.fail(fault.CodeVolumeFull, "has %d MiB, and a thin volume of %d MiB needs %d MiB with its snapshots: grow it on its target", h.Size>>20, size>>20, need>>20)
	}
	return h, u.mayBeThin()
}

// mayBeThin refuses a target without reservations: a job and a start could both write to the pool (I1).
func (u *Unit) mayBeThin() error {
	_, _, err := u.live[0].persistence()
	if errors.Is(err, takeover.ErrNoReservations) {
		return u.fail(fault.CodeImageFeatures, "has no persistent reservations, which `thin = true` needs")
	}
	return err
}

// mayBorrowPool refuses a job without a holder on a target that can't abort: a start may come at any time, and the
// job's last writes could reach the pool after it (I1).
func (u *Unit) mayBorrowPool(ctx context.Context) error {
	aborts, err := u.CanAbort(ctx, unusedKey)
	if err == nil && !aborts {
		return u.fail(fault.CodeImageFeatures, "allows changes of its thin pool only while the service runs, because %v: run `keepone service start` first", takeover.ErrNoAbort)
	}
	return err
}

func metadataSize(lun uint64) uint64 { return min(max(lun/256&^(Area-1), 4<<20), 15<<30) }

// Thin returns the group on a device of Attach.
func (u *Unit) Thin(h Header, name, device string) Thin { return Thin{u, h, name, device} }

func (u *Unit) isThin(h Header) error {
	if h.Group == "" {
		return u.fail(fault.CodeSnapshot, "contains a volume that was created without `thin = true`, so it has no snapshots: to convert it, back it up and restore it")
	}
	return nil
}

// Use returns the group for changes, on the device of a service on this node. Without one it borrows the LUN at
// the epoch, which is 0 while any node holds the service. The caller must call End.
func (u *Unit) Use(ctx context.Context, h Header, epoch core.Epoch) (Thin, error) {
	return u.use(ctx, h, epoch, u.mayBorrowPool)
}

// UseForOrder is Use for a rollback request, which any target with reservations allows. The request only changes
// the first block. If a start at the same epoch comes first, the result is that of a request for a running
// service.
func (u *Unit) UseForOrder(ctx context.Context, h Header, epoch core.Epoch) (Thin, error) {
	return u.use(ctx, h, epoch, func(context.Context) error { return nil })
}

func (u *Unit) use(ctx context.Context, h Header, epoch core.Epoch, mayBorrow func(context.Context) error) (Thin, error) {
	if err := u.isThin(h); err != nil {
		return Thin{}, err
	}
	if device, _ := u.holder(); device != "" {
		if u.read(device, "dm/suspended") != "0" { // LVM would hang, with the Lock that its repair needs
			return Thin{}, u.fail(fault.CodeBusy, "waits for its key on a path: repeat the command")
		}
		return u.Thin(h, u.read(device, "dm/name"), "/dev/"+device), nil
	}
	if epoch == 0 {
		return Thin{}, u.fail(fault.CodeBusy, "is not in use on this node, because its service is starting, is stopping or has moved: repeat the command")
	}
	if err := u.mayBeThin(); err != nil {
		return Thin{}, err
	}
	if err := mayBorrow(ctx); err != nil {
		return Thin{}, err
	}
	lun, err := u.Storage(ctx)
	if err == nil {
		err = lun.Borrow(ctx, storage.CutOff{Volume: u.spec, Epoch: epoch})
	}
	if err == nil {
		h, err = u.Volume(ctx) // another node may have changed it until now
	}
	if err != nil {
		return Thin{}, err
	}
	device, err := u.Attach(ctx, u.JobDevice(), h.Size)
	return u.Thin(h, u.JobDevice(), device), err
}

// End removes the devices that Use has made.
func (t Thin) End(ctx context.Context) error {
	if t.name != t.u.JobDevice() {
		return nil
	}
	return Remove(context.WithoutCancel(ctx), t.name)
}

func (t Thin) lvm(ctx context.Context, binary string, args ...string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lvmTimeout)
	defer cancel()
	out, err := program.Output(ctx, append([]string{"lvm", binary, "--devices", t.device, "--config", lvmConfig}, args...)...)
	if err != nil {
		err = fmt.Errorf("%s for the thin volume on LUN %s: %w", binary, t.u.spec.Name(), err)
	}
	return out, err
}

// each runs commands until one fails.
func (t Thin) each(ctx context.Context, commands ...[]string) error {
	if err := t.removeUnfinished(ctx); err != nil {
		return err
	}
	for _, c := range commands {
		if _, err := t.lvm(ctx, c[0], c[1:]...); err != nil {
			return err
		}
	}
	return nil
}

func (t Thin) path(name string) string { return t.header.Group + "/" + name }

// mapperName returns the device mapper's name for a logical volume. keepone's names contain no hyphen, which LVM
// would double.
func (t Thin) mapperName(name string) string { return t.header.Group + "-" + name }

func inBytes(size uint64) string { return strconv.FormatUint(size, 10) + "b" }

// Make creates the group on a device whose beginning is empty, and returns the device of the volume.
func (t Thin) Make(ctx context.Context) (string, error) {
	if err := t.renameLeftovers(ctx); err != nil {
		return "", err
	}
	if err := t.each(ctx,
		[]string{"vgcreate", "--yes", "--setautoactivation", "n", "--systemid", "", "--physicalextentsize", "1m", t.header.Group, t.device},
		[]string{
			"lvcreate", "--yes", "--type", "thin-pool", "--name", poolName, "--extents", "100%FREE", "--chunksize", "64k", "--zero", "y",
			"--poolmetadatasize", inBytes(metadataSize(t.header.Size)), t.header.Group,
		},
		t.empty(volumeName, t.header.ThinSize),
	); err != nil {
		return "", err
	}
	return t.Volume()
}

func (t Thin) empty(name string, size uint64) []string {
	return []string{"lvcreate", "--thin", "--name", name, "--virtualsize", inBytes(size), t.path(poolName)}
}

// Activate returns the device of the volume.
func (t Thin) Activate(ctx context.Context) (string, error) { return t.activate(ctx, volumeName) }

// Volume returns the device of the active volume.
func (t Thin) Volume() (string, error) { return t.deviceOf(volumeName) }

func (t Thin) activate(ctx context.Context, name string) (string, error) {
	if err := t.each(ctx, []string{"lvchange", "--activate", "y", "--ignoreactivationskip", t.path(name)}); err != nil {
		return "", err
	}
	return t.deviceOf(name)
}

func (t Thin) deviceOf(name string) (string, error) {
	if err := t.refuseLeftover(name); err != nil {
		return "", err
	}
	if device := t.u.named(t.mapperName(name)); device != "" {
		return "/dev/" + device, nil
	}
	return "", fmt.Errorf("LVM has not activated %s: see `activation/volume_list` in lvm.conf", t.path(name))
}

// Grow gives pool and volume the sizes of the header, and returns the device of the volume. It can be repeated.
func (t Thin) Grow(ctx context.Context, h Header) (string, error) {
	t.header = h
	t.u.layout = readLayout(t.u.sys, t.u.spec.LUN) // with the device of Use
	if _, err := t.u.Attach(ctx, t.name, h.Size); err != nil {
		return "", err
	}
	if _, err := t.Activate(ctx); err != nil {
		return "", err
	}
	if _, err := t.lvm(ctx, "pvresize", t.device); err != nil {
		return "", err
	}
	all, err := t.list(ctx)
	if pool, want := all.named(poolName), metadataSize(h.Size); err == nil && pool.metadata() < want && pool.Free >= 2*(want-pool.metadata()) {
		if _, err = t.lvm(ctx, "lvextend", "--poolmetadatasize", inBytes(want), t.path(poolName)); err == nil {
			all, err = t.list(ctx)
		}
	}
	if err == nil && all.named(poolName).Free > 0 {
		_, err = t.lvm(ctx, "lvextend", "--extents", "+100%FREE", t.path(poolName))
	}
	if err == nil {
		err = t.extend(ctx, all.named(volumeName).Size)
	}
	if err != nil {
		return "", err
	}
	return t.Volume()
}

// extend gives a volume of the size that of the header.
func (t Thin) extend(ctx context.Context, size uint64) error {
	if size >= t.header.ThinSize {
		return nil
	}
	return t.each(ctx, []string{"lvextend", "--size", inBytes(t.header.ThinSize), t.path(volumeName)})
}

// logical is a line of lvs.
type logical struct {
	Name     string `json:"lv_name"`
	Tags     string `json:"lv_tags"`
	Size     uint64 `json:"lv_size,string"`
	Metadata string `json:"lv_metadata_size"` // empty, except for the pool
	Free     uint64 `json:"vg_free,string"`
}

func (l logical) metadata() uint64 {
	size, _ := strconv.ParseUint(l.Metadata, 10, 64)
	return size
}

type logicals []logical

// named returns the zero value if there is no such volume.
func (all logicals) named(name string) logical {
	if at := slices.IndexFunc(all, func(l logical) bool { return l.Name == name }); at >= 0 {
		return all[at]
	}
	return logical{}
}

func (t Thin) list(ctx context.Context) (logicals, error) {
	out, err := t.lvm(ctx, "lvs", "--readonly", "--reportformat", "json", "--units", "b", "--nosuffix",
		"--options", "lv_name,lv_tags,lv_size,lv_metadata_size,vg_free", t.header.Group)
	if err != nil {
		return nil, err
	}
	return parseLogicals(out)
}

func parseLogicals(text []byte) (logicals, error) {
	var answer struct{ Report []struct{ LV logicals } }
	if err := json.Unmarshal(text, &answer); err != nil || len(answer.Report) != 1 {
		return nil, errors.Join(errors.New("lvs has printed no list of volumes"), err)
	}
	return answer.Report[0].LV, nil
}
