package cephcli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Pool is one of Ceph's pools.
type Pool struct {
	Name    string
	Erased  bool     // erasure-coded: it can't have the header of an image
	Uses    []string // applications, such as rbd, cephfs, rgw and mgr; empty if none yet
	Size    int      // copies
	MinSize int      // copies without which Ceph delays writes
}

// HasImages reports whether the pool is for RBD images.
func (p Pool) HasImages() bool { return !p.Erased && slices.Contains(p.Uses, "rbd") }

// Problem returns why the pool can't have the images of a service, or "".
func (p Pool) Problem() string {
	switch {
	case p.Erased:
		return fmt.Sprintf("pool %s is erasure-coded: an image needs a replicated pool", p.Name)
	case len(p.Uses) > 0 && !p.HasImages():
		return fmt.Sprintf("pool %s is used by %s: choose one for RBD images", p.Name, strings.Join(p.Uses, ", "))
	}
	return ""
}

// Pools returns Ceph's pools, the oldest first.
func (c Client) Pools(ctx context.Context) ([]Pool, error) {
	out, err := c.ceph(ctx, "osd", "pool", "ls", "detail", "--format", "json")
	if err != nil {
		return nil, fmt.Errorf("query Ceph for its pools: %w", err)
	}
	return parsePools(out)
}

// parsePools reads the response to `ceph osd pool ls detail`.
func parsePools(data []byte) ([]Pool, error) {
	const erasure = 3 // of pg_pool_t
	var found []struct {
		Name         string `json:"pool_name"`
		Type         int
		Size         int
		MinSize      int            `json:"min_size"`
		Applications map[string]any `json:"application_metadata"`
	}
	if err := ceph.Unmarshal(data, &found); err != nil {
		return nil, fmt.Errorf("read Ceph's list of pools: %w", err)
	}
	pools := make([]Pool, 0, len(found))
	for _, p := range found {
		pools = append(pools, Pool{
			Name: p.Name, Erased: p.Type == erasure, Uses: slices.Sorted(maps.Keys(p.Applications)), Size: p.Size, MinSize: p.MinSize,
		})
	}
	return pools, nil
}

// ModelPool returns the pool whose replication a new pool gets: of the pools for images, the oldest one with the most
// copies. Ceph's defaults may not fit the cluster's hosts or device classes, whereas that pool is known to work.
func ModelPool(pools []Pool) (model Pool, isFound bool) {
	for _, pool := range pools {
		if pool.HasImages() && pool.Size > model.Size {
			model = pool
			isFound = true
		}
	}
	return model, isFound
}

// CreatePool creates a pool for RBD images, with the CRUSH rule and the copies of ModelPool, or else with Ceph's defaults.
// A pool that exists is only initialised.
func (c Client) CreatePool(ctx context.Context, name string) error {
	pools, err := c.Pools(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(pools, func(p Pool) bool { return p.Name == name }) {
		if err := c.addPool(ctx, name, pools); err != nil {
			return fmt.Errorf("create Ceph's pool %s: %w", name, err)
		}
	}
	if _, err := c.run(ctx, "rbd", "pool", "init", name); err != nil {
		return fmt.Errorf("initialise Ceph's pool %s, whose placement groups must be active in `ceph status`: %w", name, err)
	}
	return nil
}

func (c Client) addPool(ctx context.Context, name string, pools []Pool) error {
	model, isFound := ModelPool(pools)
	if !isFound {
		_, err := c.ceph(ctx, "osd", "pool", "create", name)
		return err
	}
	out, err := c.ceph(ctx, "osd", "pool", "get", model.Name, "crush_rule", "--format", "json")
	if err != nil {
		return err
	}
	var found struct {
		Rule string `json:"crush_rule"`
	}
	if err := ceph.Unmarshal(out, &found); err != nil {
		return fmt.Errorf("read the CRUSH rule of pool %s: %w", model.Name, err)
	}
	if _, err := c.ceph(ctx, "osd", "pool", "create", name, "--rule", found.Rule, "--size", strconv.Itoa(model.Size)); err != nil {
		return err
	}
	// A pool that accepts writes with too few copies is no model in that respect.
	minSize := max(model.MinSize, model.Size-model.Size/2)
	_, err = c.ceph(ctx, "osd", "pool", "set", name, "min_size", strconv.Itoa(minSize))
	return err
}

// createPoolFunction is CreatePool and ShortenReadLease as a shell function. TestRealPools compares the two.
const createPoolFunction = `create_pool() {
  pools=$(ceph osd pool ls)
  if printf '%s\n' "$pools" | grep -qxF -- "$1"; then return; fi
  pools=$(ceph osd pool ls detail)
  set -- "$1" $(printf '%s\n' "$pools" | tr -d "'" | awk '
    $4 == "replicated" && / application [^ ]*rbd/ && $6 > size {
      model = $3; size = $6; min_size = $8
    }
    END {
      half = size - int(size / 2)
      if (size) print model, size, (min_size > half ? min_size : half)
    }')
  if [ $# = 1 ]; then
    ceph osd pool create "$1"
  else
    rule=$(ceph osd pool get "$2" crush_rule)
    ceph osd pool create "$1" --rule "${rule#crush_rule: }" --size "$3"
    ceph osd pool set "$1" min_size "$4"
  fi
  rbd pool init "$1"
  shorten_lease "$1"
}
`

// CreatePoolsScript returns shell commands that create the missing ones of these pools like CreatePool, for a machine
// with the administrator's key.
func CreatePoolsScript(names []string) string {
	var b strings.Builder
	b.WriteString(ShortenLeaseFunction() + createPoolFunction)
	for _, name := range names {
		b.WriteString("create_pool " + shell.Quote(name) + "\n")
	}
	return b.String()
}

// CheckPool returns an error unless the client may use images of a pool, and Ceph responds.
func (c Client) CheckPool(ctx context.Context, name string) error {
	if _, err := c.run(ctx, "rbd", "ls", "--pool", name); err != nil {
		return fmt.Errorf("list the images of Ceph's pool %s as client.%s: %w", name, c.User, err)
	}
	return nil
}

// UsersOfPool returns the users whose caps let them open the images of a pool, without "client.". The pool need not exist.
// It needs the administrator's key.
func (c Client) UsersOfPool(ctx context.Context, pool string) ([]string, error) {
	out, err := c.ceph(ctx, "auth", "ls", "--format", "json")
	if err != nil {
		return nil, fmt.Errorf("query Ceph for its users: %w", err)
	}
	var found struct {
		Users []struct {
			Entity string
			Caps   struct{ OSD string }
		} `json:"auth_dump"`
	}
	if err := ceph.Unmarshal(out, &found); err != nil {
		return nil, fmt.Errorf("read Ceph's list of users: %w", err)
	}
	var names []string
	for _, user := range found.Users {
		name, isClient := strings.CutPrefix(user.Entity, "client.")
		if isClient && slices.ContainsFunc(split(user.Caps.OSD), func(grant string) bool { return opensImages(grant, pool) }) {
			names = append(names, name)
		}
	}
	return names, nil
}

// opensImages reports whether one grant of an OSD cap applies to the images of a pool.
func opensImages(grant, pool string) bool {
	words := strings.FieldsFunc(grant, func(r rune) bool { return strings.ContainsRune(` ="'`, r) })
	for i := 0; i+1 < len(words); i++ {
		value := words[i+1]
		switch words[i] {
		case "pool":
			if value != pool {
				return false
			}
		case "tag":
			if value != "rbd" {
				return false
			}
		case "object_prefix":
			return false
		}
	}
	return len(words) > 0
}
