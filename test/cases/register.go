package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// caseLimit bounds one case: forming takes 10 s, and each failover a few more.
const caseLimit = 150 * time.Second

// needs lists the programs that cases use.
var needs = []string{"keeponed", "keepone", "keepone-guard", lab.FrontendProgram}

// kind describes a case's lab.
type kind struct {
	nodes  int
	spread bool
	timing lab.CephTiming // with spread
	bare   bool           // no volume and no running service: the case creates them
	edit   edit           // changes the document; nil: no change
	system *system        // nil: the front-end starts at once
	takes  time.Duration  // if it is far above half a minute
}

// add registers a case that gets a formed cluster. After the case no storage client may have
// written after a later one had (I6). That is checked with one OSD.
func add(name string, k kind, run func(ctx context.Context, c *cluster) error) {
	limit, takes, before := caseLimit+3*k.takes, k.takes, prepareSystem
	if k.system == nil {
		before = nil
	} else {
		limit, takes = systemLimit, systemTakes
	}
	lab.Register(lab.Case{
		Prepare: before, Name: name, Nodes: k.nodes, CephSpread: k.spread, CephTiming: k.timing, LogWriters: !k.spread, Limit: limit, Takes: takes, Needs: needs,
		Run: func(ctx context.Context, t *lab.T) error {
			begin := form
			if k.bare {
				begin = prepare
			}
			edits := []edit{k.system.use}
			if k.edit != nil {
				edits = append(edits, k.edit)
			}
			c, err := begin(ctx, t.Lab, edits...)
			if err != nil {
				return err
			}
			err = run(ctx, c)
			if k.spread { // several OSDs have no common order of their answers
				return err
			}
			return errors.Join(err, oneWriter(t.Lab))
		},
	})
}

// oneWriter returns an error if a storage client wrote after a later one had (I6).
func oneWriter(l *lab.Lab) error {
	if said := twoWriters(l); len(said) > 0 {
		return fmt.Errorf("%w: %s", lab.ErrBroken, strings.Join(said, "; "))
	}
	return nil
}

// addBad registers a case of bad input. It gets a lab without a cluster.
func addBad(name string, noCeph bool, nodes int, run func(ctx context.Context, l *lab.Lab) error) {
	lab.Register(lab.Case{
		Name: "bad/" + name, Nodes: nodes, NoCeph: noCeph, Limit: caseLimit, Needs: needs,
		Run: func(ctx context.Context, t *lab.T) error { return run(ctx, t.Lab) },
	})
}
