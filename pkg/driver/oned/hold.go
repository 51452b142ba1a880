package oned

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// holdBegun is the mark of a host that HoldHost is about to disable.
const holdBegun = "begun"

// HeldHosts returns the mark of each host that has one from HoldHost.
func (c *Client) HeldHosts(ctx context.Context) (map[int]string, error) {
	answer, err := c.call(ctx, "one.hostpool.info")
	if err != nil {
		return nil, err
	}
	type host struct {
		ID   int    `xml:"ID"`
		Mark string `xml:"TEMPLATE>KEEPONE_HELD"`
	}
	held := map[int]string{}
	err = parsePool(answer.Text(), "HOST_POOL", "HOST", func(h host) {
		if h.Mark != "" {
			held[h.ID] = h.Mark
		}
	})
	return held, err
}

// HoldHost disables a host, so that OpenNebula's scheduler starts nothing there. The host has a
// preliminary mark before it is disabled, so that it is released even after an interruption. It has
// the given mark, a word, only after that.
func (c *Client) HoldHost(ctx context.Context, host int, mark string) error {
	if err := c.markHeld(ctx, host, holdBegun); err != nil {
		return err
	}
	if err := c.SetHost(ctx, host, DisableHost); err != nil {
		return err
	}
	return c.markHeld(ctx, host, mark)
}

// ReleaseHost removes the mark. With enable it first enables the host.
func (c *Client) ReleaseHost(ctx context.Context, host int, enable bool) error {
	if enable {
		if err := c.SetHost(ctx, host, EnableHost); err != nil {
			return err
		}
	}
	return c.markHeld(ctx, host, "")
}

func (c *Client) markHeld(ctx context.Context, host int, mark string) error {
	const merge = 1
	_, err := c.call(ctx, "one.host.update", xmlrpc.Int(host), xmlrpc.String(heldMark+`="`+mark+`"`), xmlrpc.Int(merge))
	return err
}
