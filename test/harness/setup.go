package harness

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// CaseLimit bounds one case: forming takes 10 s, and each failover a few more.
const CaseLimit = 150 * time.Second

// Needs lists the programs that cases use.
var Needs = []string{"keeponed", "keepone", "keepone-guard", lab.FrontendProgram}

// Setup describes a case's lab.
type Setup struct {
	Nodes  int
	Spread bool
	Timing lab.CephTiming // with spread
	Bare   bool           // no volume and no running service: the case creates them
	Edit   Edit           // changes the document; nil: no change
	System *System        // nil: the front-end starts at once
	Takes  time.Duration  // if it is far above half a minute
	Alone  bool           // see lab.Case
	Form   FormFunc       // nil: Form
}

// FormFunc forms a cluster with a running service.
type FormFunc func(context.Context, *lab.Lab, ...Edit) (*Cluster, error)

// OrDefault returns Form instead of nil.
func (f FormFunc) OrDefault() FormFunc {
	if f == nil {
		return Form
	}
	return f
}

// Case returns a case that gets a formed cluster. After the case no storage client may have
// written after a later one had (I6). That is checked with one OSD.
func (k Setup) Case(name string, run func(ctx context.Context, c *Cluster) error) lab.Case {
	limit, takes, before := CaseLimit+3*k.Takes, k.Takes, PrepareSystem
	if k.System == nil {
		before = nil
	} else {
		limit, takes = systemLimit, systemTakes
	}
	return lab.Case{
		Prepare: before, Name: name, Nodes: k.Nodes, CephSpread: k.Spread, CephTiming: k.Timing, LogWriters: !k.Spread, Limit: limit, Takes: takes, Alone: k.Alone, Needs: Needs,
		Run: func(ctx context.Context, t *lab.T) error {
			begin := k.Form.OrDefault()
			if k.Bare {
				begin = Prepare
			}
			edits := []Edit{k.System.Use}
			if k.Edit != nil {
				edits = append(edits, k.Edit)
			}
			c, err := begin(ctx, t.Lab, edits...)
			if err != nil {
				return err
			}
			err = run(ctx, c)
			if k.Spread { // several OSDs have no common order of their answers
				return err
			}
			return errors.Join(err, OneWriter(t.Lab))
		},
	}
}

// OneWriter returns an error if a storage client wrote after a later one had (I6).
func OneWriter(l *lab.Lab) error {
	if said := TwoWriters(l); len(said) > 0 {
		return fmt.Errorf("%w: %s", lab.ErrBroken, strings.Join(said, "; "))
	}
	return nil
}

// EmptyLab describes the lab of a case that forms no cluster, or forms it in a way of its own.
type EmptyLab struct {
	Nodes   int // 0 means 3
	NoCeph  bool
	Prepare func(ctx context.Context, host *lab.Host, work string) error // see lab.Case
}

// Case returns a case that gets the lab.
func (e EmptyLab) Case(name string, run func(ctx context.Context, l *lab.Lab) error) lab.Case {
	return lab.Case{
		Name: name, Nodes: e.Nodes, NoCeph: e.NoCeph, Prepare: e.Prepare, Limit: CaseLimit, Needs: Needs,
		Run: func(ctx context.Context, t *lab.T) error { return run(ctx, t.Lab) },
	}
}
