package oned

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Hook is a program that OpenNebula runs on an event.
type Hook struct {
	ID             int
	Name           string
	Type           string // "state" or "api"
	Resource       string // of a state hook, such as "HOST"
	State          string // such as "ERROR"
	Command        string // below the directory of hooks, or absolute
	Arguments      string
	ArgumentsStdin string // "yes": the arguments come on standard input
	Remote         string // "yes": it runs on the host
	Timeout        string // in seconds; empty if none
}

// Hooks returns all hooks. Only users in the group oneadmin see them.
func (c *Client) Hooks(ctx context.Context) ([]Hook, error) {
	answer, err := c.call(ctx, "one.hookpool.info", xmlrpc.Int(allOwners), xmlrpc.Int(-1), xmlrpc.Int(-1))
	if err != nil {
		return nil, err
	}
	all, err := parseHooks(answer.Text())
	if err == nil && len(all) == 0 {
		err = c.checkGroup(ctx)
	}
	return all, err
}

func parseHooks(payload string) ([]Hook, error) {
	type hook struct {
		ID       int    `xml:"ID"`
		Name     string `xml:"NAME"`
		Type     string `xml:"TYPE"`
		Template struct {
			Resource  string `xml:"RESOURCE"`
			State     string `xml:"STATE"`
			Command   string `xml:"COMMAND"`
			Arguments string `xml:"ARGUMENTS"`
			Stdin     string `xml:"ARGUMENTS_STDIN"`
			Remote    string `xml:"REMOTE"`
			Timeout   string `xml:"TIMEOUT"`
		} `xml:"TEMPLATE"`
	}
	var all []Hook
	err := parsePool(payload, "HOOK_POOL", "HOOK", func(h hook) {
		t := h.Template
		all = append(all, Hook{
			ID: h.ID, Name: h.Name, Type: h.Type, Resource: t.Resource, State: t.State, Command: t.Command,
			Arguments: t.Arguments, ArgumentsStdin: t.Stdin, Remote: t.Remote, Timeout: t.Timeout,
		})
	})
	return all, err
}

// AddHook creates a hook from a template and returns its ID.
func (c *Client) AddHook(ctx context.Context, template string) (int, error) {
	answer, err := c.call(ctx, "one.hook.allocate", xmlrpc.String(template))
	if err != nil {
		return 0, err
	}
	return answer.Int()
}

// UpdateHook replaces the template of a hook.
func (c *Client) UpdateHook(ctx context.Context, id int, template string) error {
	const replace = 0
	_, err := c.call(ctx, "one.hook.update", xmlrpc.Int(id), xmlrpc.String(template), xmlrpc.Int(replace))
	return err
}

// DeleteHook removes a hook.
func (c *Client) DeleteHook(ctx context.Context, id int) error {
	_, err := c.call(ctx, "one.hook.delete", xmlrpc.Int(id))
	return err
}
