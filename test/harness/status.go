package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Status has the fields of `keepone status -o json` that cases use.
type Status struct {
	Quorum bool   `json:"quorum"`
	Leader string `json:"leader"`
	Seen   struct {
		FromLeader bool `json:"fromLeader"`
	} `json:"seen"`
	Nodes []struct {
		Name   string `json:"name"`
		State  string `json:"state"`
		Reason string `json:"reason"`
		Voter  bool   `json:"voter"`

		Watchdog float64 `json:"watchdogSeconds"`
	} `json:"nodes"`
	Services []struct {
		Name   string   `json:"name"`
		State  string   `json:"state"`
		Holder string   `json:"holder"`
		Epoch  uint64   `json:"epoch"`
		Reason string   `json:"reason"`
		Next   []string `json:"next"` // nodes that could take the service now
	} `json:"services"`
	Requests []struct {
		What string `json:"what"`
		Now  string `json:"now"`
	} `json:"requests"`
	Problems []struct {
		About string `json:"about"`
		Text  string `json:"text"`
	} `json:"problems"`
}

// Event has the fields of `keepone history -o json` that cases use.
type Event struct {
	ID      uint64             `json:"id"`
	At      time.Time          `json:"at"`
	Kind    string             `json:"kind"`
	Service string             `json:"service"`
	Node    string             `json:"node"`
	From    string             `json:"from"`
	To      string             `json:"to"`
	Epoch   uint64             `json:"epoch"`
	Proof   string             `json:"proof"`
	Reason  string             `json:"reason"`
	Phases  map[string]float64 `json:"phases"` // seconds
}

func (c *Cluster) Status(ctx context.Context, n *lab.Node) (Status, error) {
	var s Status
	out, err := c.Keepone(ctx, n, "status", "-o", "json")
	if out == "" && err != nil {
		return s, err
	}
	// After the answer the program may write a line about its exit code to standard error.
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&s); err != nil {
		return s, fmt.Errorf("read status of %s: %w", n.Name, err)
	}
	return s, nil
}

func (c *Cluster) History(ctx context.Context, n *lab.Node) ([]Event, error) {
	var h struct {
		Events []Event `json:"events"`
	}
	out, err := c.Keepone(ctx, n, "history", "-o", "json", "--all")
	if err != nil {
		return nil, err
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&h); err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	return h.Events, nil
}

// Holder returns the node that runs the service.
func (c *Cluster) Holder(ctx context.Context, ask *lab.Node) (*lab.Node, uint64, error) {
	s, err := c.Status(ctx, ask)
	if err != nil {
		return nil, 0, err
	}
	return c.HolderIn(s)
}

// HolderIn returns the node that runs the service in a status, and its epoch.
func (c *Cluster) HolderIn(s Status) (*lab.Node, uint64, error) {
	for _, svc := range s.Services {
		if svc.Name != Service || svc.State != "running" {
			continue
		}
		if n := c.Named(svc.Holder); n != nil {
			return n, svc.Epoch, nil
		}
	}
	return nil, 0, errors.New("the service runs nowhere")
}

// LastEvent returns the newest event of a kind about the service.
func (c *Cluster) LastEvent(ctx context.Context, ask *lab.Node, kind string) (Event, error) {
	var found Event
	err := Await(ctx, 5*time.Second, kind+" in the history", func() error {
		events, err := c.History(ctx, ask)
		if err != nil {
			return err
		}
		for i := len(events) - 1; i >= 0; i-- {
			if events[i].Kind == kind && events[i].Service == Service {
				found = events[i]
				return nil
			}
		}
		return fmt.Errorf("no %s event", kind)
	})
	return found, err
}

// ImageEpoch returns the epoch in the image's metadata.
func (c *Cluster) ImageEpoch(ctx context.Context) (uint64, error) {
	text, err := c.RBD(ctx, "image-meta", "get", lab.Pool+"/one", "keepone.epoch")
	if err != nil {
		return 0, err
	}
	epoch, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read epoch of the image: %w", err)
	}
	return epoch, nil
}
