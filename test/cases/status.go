package cases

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

// status has the fields of `keepone status -o json` that cases use.
type status struct {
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

// event has the fields of `keepone history -o json` that cases use.
type event struct {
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

func (c *cluster) status(ctx context.Context, n *lab.Node) (status, error) {
	var s status
	out, err := c.keepone(ctx, n, "status", "-o", "json")
	if out == "" && err != nil {
		return s, err
	}
	// After the answer the program may write a line about its exit code to standard error.
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&s); err != nil {
		return s, fmt.Errorf("read status of %s: %w", n.Name, err)
	}
	return s, nil
}

func (c *cluster) history(ctx context.Context, n *lab.Node) ([]event, error) {
	var h struct {
		Events []event `json:"events"`
	}
	out, err := c.keepone(ctx, n, "history", "-o", "json", "--all")
	if err != nil {
		return nil, err
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&h); err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	return h.Events, nil
}

// holder returns the node that runs the service.
func (c *cluster) holder(ctx context.Context, ask *lab.Node) (*lab.Node, uint64, error) {
	s, err := c.status(ctx, ask)
	if err != nil {
		return nil, 0, err
	}
	return c.holderIn(s)
}

// holderIn returns the node that runs the service in a status, and its epoch.
func (c *cluster) holderIn(s status) (*lab.Node, uint64, error) {
	for _, svc := range s.Services {
		if svc.Name != service || svc.State != "running" {
			continue
		}
		if n := c.named(svc.Holder); n != nil {
			return n, svc.Epoch, nil
		}
	}
	return nil, 0, errors.New("the service runs nowhere")
}

// lastEvent returns the newest event of a kind about the service.
func (c *cluster) lastEvent(ctx context.Context, ask *lab.Node, kind string) (event, error) {
	var found event
	err := await(ctx, 5*time.Second, kind+" in the history", func() error {
		events, err := c.history(ctx, ask)
		if err != nil {
			return err
		}
		for i := len(events) - 1; i >= 0; i-- {
			if events[i].Kind == kind && events[i].Service == service {
				found = events[i]
				return nil
			}
		}
		return fmt.Errorf("no %s event", kind)
	})
	return found, err
}

// imageEpoch returns the epoch in the image's metadata.
func (c *cluster) imageEpoch(ctx context.Context) (uint64, error) {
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
