package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// LateWriter appends numbers to a file on the holder's volume and prints each one after it was
// flushed, until that fails. It is no process of the service, so a stop of the service does not end
// it: only storage can refuse its writes (I6).
type LateWriter struct {
	*lab.Process
}

const (
	LateFile = "/var/lib/keepone/volumes/" + Service + "/rootfs/root/late"
	// The file is opened once, because after an unmount the path may lead to another file system.
	lateScript = `exec 3>>"$0"; n=1; while echo $n | dd status=none conv=fsync >&3; do echo $n; n=$((n+1)); done; exit 1`
)

// WriteLate starts such a writer on the holder, and returns when something is on disk.
func (c *Cluster) WriteLate(ctx context.Context) (LateWriter, error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return LateWriter{}, err
	}
	r, err := holder.Launch(ctx, "sh", "-c", lateScript, LateFile)
	if err != nil {
		return LateWriter{}, err
	}
	return LateWriter{r}, Await(ctx, 5*time.Second, "a write on "+holder.Name, func() error {
		return Contains("the writer", r.Output(), []string{"\n"})
	})
}

// Refused waits until a writer that continued after a takeover is refused. Everything that it had
// printed must be on disk on the new holder (I8).
func (w LateWriter) Refused(ctx context.Context, now *lab.Node) error {
	code, err := w.Wait(20 * time.Second)
	if err != nil || code != 1 {
		return errors.Join(err, fmt.Errorf("the old holder's writer ended with %d, expected an error of its volume", code))
	}
	numbers, words, failed := strings.Cut(w.Output(), "dd: ")
	if !failed {
		return fmt.Errorf("the old holder's writer does not say why it ended: %s", w.Output())
	}
	there, err := now.Exec(ctx, "cat", LateFile)
	if err == nil && !strings.HasPrefix(there, numbers) {
		err = fmt.Errorf("%w: %d writes were acknowledged on the old holder, the new one has %d; then: %s", lab.ErrBroken,
			strings.Count(numbers, "\n"), strings.Count(there, "\n"), words)
	}
	return err
}

// LateWrites counts the writes of other storage clients after the holder's first write, from the
// OSD's log.
func (c *Cluster) LateWrites(ctx context.Context) (int, error) {
	client, err := c.Locker(ctx)
	if err != nil {
		return 0, err
	}
	turns, _ := c.WriteSpans()
	first := slices.IndexFunc(turns, func(t lab.WriteSpan) bool { return t.Client == client })
	if first < 1 {
		return 0, fmt.Errorf("the OSD's log has no writes by %s after another client's: %+v", client, turns)
	}
	late := 0
	for _, t := range turns[first:] {
		if t.Client != client {
			late += t.Writes
		}
	}
	return late, nil
}

// NothingLate returns an error if another client wrote after the holder did (I6).
func (c *Cluster) NothingLate(ctx context.Context) error {
	late, err := c.LateWrites(ctx)
	if err == nil && late > 0 {
		turns, _ := c.WriteSpans()
		err = fmt.Errorf("%d writes landed after the takeover: %+v", late, turns)
	}
	return err
}

// TwoWriters returns each client that wrote again after another one had written (I6).
func TwoWriters(l *lab.Lab) []string {
	var said []string
	_, again := l.WriteSpans()
	for _, t := range again {
		said = append(said, fmt.Sprintf("two writers: client %s wrote again at %s, after another one had", t.Client, t.From.Format(time.TimeOnly)))
	}
	return said
}
