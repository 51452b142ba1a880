// Package cephsetup writes the shell script that creates keepone's pool and Ceph user, and on request
// tunes Ceph. It also checks a Ceph cluster against that, and rotates the user's key.
// pkg/storage/ceph decides the caps and the settings.
package cephsetup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

// Options say for which pools the script is written.
type Options struct {
	Document  string   // file with a cluster document; empty: use the current one, and query Ceph
	Pools     []string // further ones, each POOL or POOL/NAMESPACE
	ReadPools []string // that keepone only reads
	Tune      bool     // also change Ceph's timing
}

// Print prints the script of `keepone ceph setup`. It changes nothing.
func Print(ctx context.Context, c *console.Console, o Options) error {
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	spec, err := c.DocumentOrPresent(ctx, o.Document)
	if err != nil {
		return err
	}
	script := Script{User: node.Ceph.User, Uses: ceph.Volumes(spec), Tune: o.Tune, Settings: ceph.DefaultSettings()}
	for _, pool := range o.Pools {
		name, namespace, _ := strings.Cut(pool, "/")
		script.Uses = append(script.Uses, ceph.Use{Pool: name, Namespace: namespace})
	}
	for _, use := range script.Uses {
		if !slices.Contains(script.Pools, use.Pool) {
			script.Pools = append(script.Pools, use.Pool)
		}
	}
	script.Uses = append(script.Uses, readOnly(o.ReadPools)...)
	if o.Document != "" {
		script.Unknown = "Ceph was not queried"
		c.Printf("%s", script.Text())
		return nil
	}
	var found api.Ceph
	if err := c.Query(ctx, api.MethodCeph, struct{}{}, &found); err != nil {
		return err
	}
	switch {
	case found.Problem != "":
		script.Unknown = found.Problem
	case len(found.Survey.Unopened) > 0:
		script.Unknown = fmt.Sprintf("client.%s is not permitted to open %s", script.User, strings.Join(found.Survey.Unopened, ", "))
	}
	if found.Problem == "" {
		script.Uses = append(script.Uses, found.Survey.Uses...)
		script.Settings = found.Survey.Recommended(spec.Nodes)
		script.LongLeases = found.Survey.LongLeases()
		script.Pools = slices.DeleteFunc(script.Pools, func(name string) bool {
			return slices.ContainsFunc(found.Survey.Layout.Pools, func(p ceph.Pool) bool { return p.Name == name })
		})
	}
	c.Printf("%s", script.Text())
	return nil
}

// Check prints the caps that this node's key lacks, and the settings that slow down a failover. It
// returns console.ErrProblemsFound if a cap is missing.
func Check(ctx context.Context, c *console.Console) error {
	spec, err := c.DocumentOrPresent(ctx, "")
	if err != nil {
		return err
	}
	var found api.Ceph
	if err := c.Query(ctx, api.MethodCeph, struct{}{}, &found); err != nil {
		return err
	}
	if found.Problem != "" {
		return errors.New(found.Problem)
	}
	missing := found.Survey.MissingCaps(found.User)
	for _, line := range missing {
		c.Printf("%s.\n", line)
	}
	slow := found.Survey.SlowSettings(spec.Nodes)
	for _, line := range slow {
		c.Printf("Optional: %s.\n", line)
	}
	if len(slow) > 0 {
		c.Printf("`keepone ceph setup --tune` prints these settings, each with its risk.\n")
	}
	if len(missing) > 0 {
		c.Printf("\nMissing caps: %d. `keepone ceph setup` prints the command that sets all of them.\n", len(missing))
		return console.ErrProblemsFound
	}
	c.Printf("client.%s has all caps.\n", found.User)
	return nil
}

func readOnly(pools []string) (uses []ceph.Use) {
	for _, pool := range pools {
		uses = append(uses, ceph.Use{Pool: pool, ReadOnly: true})
	}
	return uses
}

// AllowReading lets keepone's user read the pools. It returns false if this node lacks the key of Ceph's
// administrator. The user keeps its other caps.
func AllowReading(ctx context.Context, c *console.Console, pools []string) (bool, error) {
	node, err := c.NodeSettings()
	if err != nil {
		return false, err
	}
	if isAllowed, err := cephcli.AllowReading(ctx, node.Ceph.Conf, node.Ceph.User, pools); !isAllowed {
		return false, err
	}
	c.Printf("Allowed Ceph's user client.%s to read %s, and to remove entries from the blocklist.\n", node.Ceph.User, strings.Join(pools, ", "))
	return true, nil
}
