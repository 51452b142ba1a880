package bridge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/network/netif"
)

const (
	queryTimeout = 10 * time.Second
	// commandTimeout is longer than ifup waits for a DHCP server, a minute.
	commandTimeout = 90 * time.Second
	// checkTimeout is longer than a switch with spanning tree takes to forward on a port again, 30 to 50 s.
	checkTimeout = 75 * time.Second
	// Limit is the timeout of the change including its check. A revert afterwards has the same timeout.
	Limit     = 5 * time.Minute
	pollEvery = time.Second
	// settleTime races systemd-networkd, which configures an interface after its command has returned.
	settleTime = 5 * time.Second
)

// ErrReverted means that the network did not work with the bridge, and that the old configuration was restored.
var ErrReverted = errors.New("the network did not work with the bridge, so the change was undone")

// Change is a plan in a folder of its own, so that another process can revert it after a crash.
type Change struct{ Dir string }

// The states of a change, in the file "state".
const (
	begun    = "begun"
	kept     = "kept"
	reverted = "reverted"
)

// Save writes the plan to the folder, which replaces an older one.
func (c Change) Save(p Plan) error {
	text, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	if c.state() == begun {
		return errors.New("an earlier change was not finished: run `keepone bridge revert` first")
	}
	if err := errors.Join(os.RemoveAll(c.Dir), os.MkdirAll(c.Dir, 0o700)); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(c.Dir, "plan.json"), text, 0o600)
}

func (c Change) state() string {
	text, _ := os.ReadFile(filepath.Join(c.Dir, "state")) // missing: not begun
	return string(text)
}

func (c Change) mark(state string) error {
	return atomicfile.Write(filepath.Join(c.Dir, "state"), []byte(state), 0o600)
}

func (c Change) plan() (Plan, error) {
	var p Plan
	text, err := os.ReadFile(filepath.Join(c.Dir, "plan.json"))
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	return p, err
}

// saveNetwork stores what has worked before the change.
func (c Change) saveNetwork(items []item) error {
	text, err := json.MarshalIndent(items, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(c.Dir, "network.json"), text, 0o600)
}

// Failure returns why a change was not made, or "" if it was.
func (c Change) Failure() string {
	if c.state() == kept {
		return ""
	}
	text, err := os.ReadFile(filepath.Join(c.Dir, "failure"))
	if err != nil {
		return "the change was interrupted and undone"
	}
	return string(text)
}

// Run makes the change and checks the network. If it does not work, Run reverts the change and returns
// ErrReverted with the reason. The network is interrupted for some seconds.
func (c Change) Run(ctx context.Context) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, atomicfile.Write(filepath.Join(c.Dir, "failure"), []byte(err.Error()), 0o600))
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	p, err := c.plan()
	if err != nil {
		return fmt.Errorf("read the planned bridge: %w", err)
	}
	p.Neighbours = answering(ctx, p.Port, p.Neighbours)
	if len(p.Neighbours) == 0 {
		return fmt.Errorf("no other machine responds on %s, so keepone could not tell whether the bridge works: "+
			"ping another node or the gateway, then repeat this", p.Port)
	}
	before, err := readNetwork(ctx, p.Port)
	if err != nil {
		return err
	}
	if err := c.saveNetwork(before); err != nil {
		return err
	}
	if err := c.mark(begun); err != nil {
		return err
	}
	if err = p.apply(ctx); err == nil {
		err = await(ctx, func(ctx context.Context) error { return p.works(ctx, before) })
	}
	if err == nil {
		err = c.mark(kept)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrReverted, err), c.Revert(context.WithoutCancel(ctx)))
	}
	return nil
}

// Revert undoes a change that was begun and not kept. Otherwise it does nothing.
func (c Change) Revert(ctx context.Context) error {
	if c.state() != begun {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	p, err := c.plan()
	if err != nil {
		return err
	}
	_ = runAll(ctx, p.Undo, true) // fails for the steps that had not run
	var errs []error
	for _, f := range p.Files {
		if f.Created {
			if err := os.Remove(f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
			if dir := filepath.Dir(f.Path); strings.HasSuffix(dir, additions) {
				_ = os.Remove(dir) // unless it has other files
			}
			continue
		}
		errs = append(errs, atomicfile.Write(f.Path, []byte(f.Old), f.Mode))
	}
	errs = append(errs, runAll(ctx, p.Restore, true))
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("undo the bridge %s: %w. The old files are in %s", p.Bridge, err, c.Dir)
	}
	return errors.Join(c.restoreNetwork(ctx, p.Port), c.mark(reverted))
}

// restoreNetwork waits for the addresses and routes from before the change. It adds those that no configuration file contains.
func (c Change) restoreNetwork(ctx context.Context, port string) error {
	text, err := os.ReadFile(filepath.Join(c.Dir, "network.json"))
	if errors.Is(err, fs.ErrNotExist) { // an older version has begun the change
		return nil
	}
	var before []item
	if err = errors.Join(err, json.Unmarshal(text, &before)); err != nil {
		return fmt.Errorf("read the old addresses and routes: %w", err)
	}
	began := time.Now()
	return await(ctx, func(ctx context.Context) error {
		present, err := readNetwork(ctx, port)
		lost := missing(before, present, port, port)
		if err != nil || len(lost) == 0 {
			return err
		}
		for _, one := range lost {
			if len(one.Repair) > 0 && time.Since(began) > settleTime {
				_ = runAll(ctx, [][]string{one.Repair}, true) // the next round shows whether it has worked
			}
		}
		return fmt.Errorf("the old files are back, but %s", describe(lost))
	})
}

// additions is the suffix of a drop-in folder of networkd.
const additions = ".d"

func (p Plan) apply(ctx context.Context) error {
	if err := runAll(ctx, p.Before, false); err != nil {
		return err
	}
	for _, f := range p.Files {
		err := os.MkdirAll(filepath.Dir(f.Path), 0o755)
		if err == nil {
			err = atomicfile.Write(f.Path, []byte(f.New), f.Mode)
		}
		if err != nil {
			return err
		}
	}
	return runAll(ctx, p.After, false)
}

// runAll runs commands in order. It stops at the first failure, unless all is set.
func runAll(ctx context.Context, commands [][]string, all bool) error {
	var errs []error
	for _, argv := range commands {
		ctx, cancel := context.WithTimeout(ctx, commandTimeout)
		_, err := program.Run(ctx, argv...)
		cancel()
		if err != nil {
			errs = append(errs, err)
			if !all {
				break
			}
		}
	}
	return errors.Join(errs...)
}

// await repeats a check until it passes, and otherwise returns its last error.
func await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var last error
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil { // the error of a check that was cancelled says nothing
			last = err
		}
		if clock.Pause(ctx, pollEvery) != nil {
			return last
		}
	}
}

// works returns an error unless the bridge has all that the port had, and a neighbour responds.
func (p Plan) works(ctx context.Context, before []item) error {
	present, err := readNetwork(ctx, p.Port, p.Bridge)
	if err != nil {
		return err
	}
	if lost := missing(before, present, p.Port, p.Bridge); len(lost) > 0 {
		return fmt.Errorf("%s. If a script or a person has added that, move it into the configuration of %s first", describe(lost), p.Port)
	}
	if len(answering(ctx, p.Bridge, p.Neighbours)) == 0 {
		return fmt.Errorf("%s does not respond on %s", phrase.List(p.Neighbours), p.Bridge)
	}
	return nil
}

// maxNeighbours is the number of neighbours that are checked. A busy network has hundreds.
const maxNeighbours = 8

func answering(ctx context.Context, through string, neighbours []netip.Addr) []netip.Addr {
	var found []netip.Addr
	for _, address := range neighbours {
		if answers, err := netif.Reaches(ctx, through, address); err == nil && answers {
			found = append(found, address)
		}
		if len(found) == maxNeighbours || ctx.Err() != nil {
			break
		}
	}
	return found
}
