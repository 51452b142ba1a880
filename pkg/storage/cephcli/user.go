package cephcli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// Caps are the caps of a user for the monitors, the OSDs and the managers.
type Caps struct {
	Mon, OSD, Mgr string
}

// PutUser creates a user with these caps, and returns its keyring. A user that exists keeps its key and gets the
// caps that it lacks.
func (c Client) PutUser(ctx context.Context, name string, caps Caps) (string, error) {
	entity := "client." + name
	have, err := c.user(ctx, entity)
	if err != nil {
		return "", err
	}
	args := []string{"auth", "caps", entity}
	if have.Key == "" {
		args = []string{"auth", "get-or-create", entity}
	}
	for _, part := range []struct{ of, caps string }{{"mon", caps.Mon}, {"osd", caps.OSD}, {"mgr", caps.Mgr}} {
		args = append(args, part.of, addCaps(have.Caps[part.of], part.caps))
	}
	if _, err := c.ceph(ctx, args...); err != nil {
		return "", fmt.Errorf("create Ceph's user %s: %w", entity, err)
	}
	if have, err = c.user(ctx, entity); err != nil {
		return "", err
	}
	return fmt.Sprintf("[%s]\n\tkey = %s\n", entity, have.Key), nil
}

// user returns a user. It has no key if it does not exist.
func (c Client) user(ctx context.Context, entity string) (user, error) {
	out, err := c.ceph(ctx, "auth", "get", entity, "--format", "json")
	var failed *program.Error
	switch {
	case errors.As(err, &failed) && failed.Code == int(syscall.ENOENT):
		return user{}, nil
	case err != nil:
		return user{}, fmt.Errorf("query Ceph for its user %s: %w", entity, err)
	}
	return parseUser(out)
}

// addCaps adds the needed caps that a user lacks. It removes none: the user may have them for the
// volumes of another cluster.
func addCaps(have, needed string) string {
	parts := split(have)
	for _, part := range split(needed) {
		if !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, ", ")
}

// split returns the individual caps of a list. A quoted comma is not a separator.
func split(caps string) []string {
	quoted := false
	parts := strings.FieldsFunc(caps, func(r rune) bool {
		quoted = quoted != (r == '"')
		return r == ',' && !quoted
	})
	for i, part := range parts {
		parts[i] = strings.TrimSpace(part)
	}
	return parts
}
