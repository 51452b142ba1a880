package release

import (
	"context"
	"time"
)

// Options of a stop. The zero value kills the container at once and has default timeouts.
type Options struct {
	Reason          string        // for the tombstone and the marks
	ShutdownTimeout time.Duration // for the container to shut down. 0: it is killed at once
	ContainTimeout  time.Duration // to kill all processes, default 3 s
	SyncTimeout     time.Duration // to write back the file system, default 10 s
	UnmountTimeout  time.Duration // default 5 s
	UnmapTimeout    time.Duration // to detach the device, default 5 s
	MapperTimeout   time.Duration // for the mapper to flush, unlock and exit, default 10 s
	// UnmountFollows is for StopContainer, if another program unmounts the volume next. A volume
	// that can't be written back within SyncTimeout is cut off. Otherwise that unmount would hang
	// for as long as the storage does.
	UnmountFollows bool
}

// The default timeouts. A stop must finish before the stop timeout of its caller, so their sum is less than a minute.
const (
	defaultContainTimeout = 3 * time.Second
	defaultSyncTimeout    = 10 * time.Second
	defaultUnmountTimeout = 5 * time.Second
	defaultUnmapTimeout   = 5 * time.Second
	defaultMapperTimeout  = 10 * time.Second
	forceTimeout          = 5 * time.Second        // for all steps of force together
	otherStopTimeout      = 10 * time.Second       // for another stop of the service. It usually needs less than 1 s
	schedulingMargin      = 2 * time.Second        // for a busy machine and the checks between the steps
	backedByTimeout       = 500 * time.Millisecond // for one getattr on a FUSE file
)

func (o Options) withDefaults() Options {
	for _, d := range []struct {
		value    *time.Duration
		fallback time.Duration
	}{
		{&o.ContainTimeout, defaultContainTimeout},
		{&o.SyncTimeout, defaultSyncTimeout},
		{&o.UnmountTimeout, defaultUnmountTimeout},
		{&o.UnmapTimeout, defaultUnmapTimeout},
		{&o.MapperTimeout, defaultMapperTimeout},
	} {
		if *d.value <= 0 {
			*d.value = d.fallback
		}
	}
	if o.Reason == "" {
		o.Reason = "stopped"
	}
	return o
}

const (
	usualStart = 2 * time.Second // to map and mount a volume, with much reserve
	maxSlower  = 3
)

// Patient returns options that give each step with the volume more time if its start was slow on this node,
// up to three times as much. They are for a stop that neither a lease nor a caller's timeout waits for.
func (o Options) Patient(r Record) Options {
	o = o.withDefaults()
	slower := min(max(float64(r.Storage.Took)/float64(usualStart), 1), maxSlower)
	for _, limit := range []*time.Duration{&o.SyncTimeout, &o.UnmountTimeout, &o.UnmapTimeout, &o.MapperTimeout} {
		*limit = time.Duration(float64(*limit) * slower)
	}
	return o
}

// MaxStopTime returns how long Stop takes at most with these options.
func (o Options) MaxStopTime() time.Duration {
	o = o.withDefaults()
	return o.ShutdownTimeout + 2*o.ContainTimeout + otherStopTimeout + o.SyncTimeout + o.UnmountTimeout + o.UnmapTimeout + o.MapperTimeout +
		forceTimeout + 3*schedulingMargin
}

// MaxStopContainerTime returns how long StopContainer takes at most with these options.
func (o Options) MaxStopContainerTime() time.Duration {
	o = o.withDefaults()
	if !o.UnmountFollows {
		return o.ShutdownTimeout + o.ContainTimeout + schedulingMargin
	}
	return o.ShutdownTimeout + 2*o.ContainTimeout + o.SyncTimeout + 2*schedulingMargin
}

// Result is the result of a stop.
type Result struct {
	Contained bool     // no process of the service can run, and its link is down
	Vacated   bool     // also, the volume was flushed, unmounted, unmapped and unlocked without an error or timeout
	Reasons   []string // why it is not contained or vacated
	Steps     []Step
}

// Step is one step of a stop.
type Step struct {
	Name string        `json:"name"`
	Took time.Duration `json:"took"`
}

// ContainResult is the result of a containment.
type ContainResult struct {
	Done    bool
	Reasons []string // errors, and the processes that could not be killed
	Took    time.Duration
}

// Contain makes sure that no process of the record's grant can run, and that its links are down (I5). A killed
// process that waits in the kernel for its disk never runs again, and so counts as contained: the node does not
// have to be reset for it. Mount and device are left alone. Contain returns when this is achieved, when ctx is
// done, or after its timeout.
func Contain(ctx context.Context, runDir string, r Record, reason string) ContainResult {
	return system().containGrant(ctx, runDir, r, reason)
}

// Stop asks the container to shut down and contains it. It then writes back, unmounts and unmaps the volume, and
// stops the mapper. It needs only the kernel, and returns within Options.MaxStopTime, whatever hangs (I7). If ctx
// is done, it waits less but skips no step. What it did not wait for is not vacated.
func Stop(ctx context.Context, runDir string, r Record, o Options) Result {
	return system().stop(ctx, runDir, r, o.withDefaults())
}

// StopContainer stops the container and keeps the volume, for a restart, or for another program
// that unmounts it. Vacated is always false.
func StopContainer(ctx context.Context, runDir string, r Record, o Options) Result {
	return system().stopContainer(ctx, runDir, r, o.withDefaults())
}
