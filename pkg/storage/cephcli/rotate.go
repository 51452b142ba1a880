package cephcli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// ErrNoUser is returned for a user that Ceph does not have.
var ErrNoUser = errors.New("no such user in Ceph")

// CopyUser gives the user to the caps of the user from, and returns its key. It creates the user if necessary, with a
// key of the given type, or of the type that Ceph prefers if keyType is empty. A user that exists keeps its key.
func (c Client) CopyUser(ctx context.Context, from, to, keyType string) (string, error) {
	original, err := c.user(ctx, "client."+from)
	if err != nil {
		return "", err
	}
	if original.Key == "" {
		return "", fmt.Errorf("copy the caps of client.%s: %w", from, ErrNoUser)
	}
	entity := "client." + to
	var caps []string
	for _, daemon := range slices.Sorted(maps.Keys(original.Caps)) {
		caps = append(caps, daemon, original.Caps[daemon])
	}
	copied, err := c.user(ctx, entity)
	if err != nil {
		return "", err
	}
	if copied.Key != "" && maps.Equal(copied.Caps, original.Caps) {
		return copied.Key, nil
	}
	args := append([]string{"auth", "caps", entity}, caps...)
	if copied.Key == "" {
		args[1] = "get-or-create"
		if keyType != "" {
			args = append(args, "--key-type", keyType)
		}
	}
	if _, err := c.ceph(ctx, args...); err != nil {
		return "", fmt.Errorf("create Ceph's user %s: %w", entity, err)
	}
	if copied, err = c.user(ctx, entity); err != nil {
		return "", err
	}
	if copied.Key == "" {
		return "", fmt.Errorf("read the key of %s: %w", entity, ErrNoUser)
	}
	return copied.Key, nil
}

// DeleteUser deletes a user. A user that does not exist is no error.
func (c Client) DeleteUser(ctx context.Context, name string) error {
	found, err := c.user(ctx, "client."+name)
	if err != nil || found.Key == "" {
		return err
	}
	if _, err := c.ceph(ctx, "auth", "rm", "client."+name); err != nil {
		return fmt.Errorf("delete Ceph's user client.%s: %w", name, err)
	}
	return nil
}

// HasKeyTypes reports whether the monitors know more than one type of key. Older ones create only aes keys, and
// reject the option that selects a type.
func (c Client) HasKeyTypes(ctx context.Context) (bool, error) {
	out, err := c.ceph(ctx, "mon", "dump", "--format", "json")
	if err != nil {
		return false, fmt.Errorf("query Ceph for its types of keys: %w", err)
	}
	var monitorMap struct {
		Preferred json.RawMessage `json:"auth_preferred_cipher"`
	}
	if err := ceph.Unmarshal(out, &monitorMap); err != nil {
		return false, fmt.Errorf("read Ceph's list of monitors: %w", err)
	}
	return monitorMap.Preferred != nil, nil
}

// ClientsOf returns the addresses of the clients that are connected as a user. Every client has a session with one
// of the monitors in quorum.
func (c Client) ClientsOf(ctx context.Context, name string) ([]string, error) {
	out, err := c.ceph(ctx, "quorum_status", "--format", "json")
	if err != nil {
		return nil, fmt.Errorf("query Ceph for its quorum: %w", err)
	}
	var quorum struct {
		Monitors []string `json:"quorum_names"`
	}
	if err := ceph.Unmarshal(out, &quorum); err != nil {
		return nil, fmt.Errorf("read Ceph's quorum: %w", err)
	}
	if len(quorum.Monitors) == 0 {
		return nil, errors.New("read Ceph's quorum: it lists no monitor")
	}
	var all []string
	for _, monitor := range quorum.Monitors {
		out, err := c.ceph(ctx, "tell", "mon."+monitor, "sessions", "--format", "json")
		if err != nil {
			return nil, fmt.Errorf("query mon.%s for its clients: %w", monitor, err)
		}
		clients, err := parseSessions(out, "client."+name)
		if err != nil {
			return nil, fmt.Errorf("read the clients of mon.%s: %w", monitor, err)
		}
		all = append(all, clients...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// parseSessions returns the IP addresses of an entity's sessions in the output of `ceph tell mon.NAME sessions`.
func parseSessions(data []byte, entity string) ([]string, error) {
	var sessions []struct {
		Entity *string `json:"entity_name"`
		Socket struct {
			Addr string
		} `json:"socket_addr"`
	}
	if err := ceph.Unmarshal(data, &sessions); err != nil {
		return nil, err
	}
	var addresses []string
	for _, session := range sessions {
		if session.Entity == nil {
			return nil, errors.New("a session has no entity_name")
		}
		if *session.Entity != entity {
			continue
		}
		address := session.Socket.Addr
		if port := strings.LastIndexByte(address, ':'); port >= 0 {
			address = address[:port]
		}
		addresses = append(addresses, address)
	}
	return addresses, nil
}

// IsRejected reports whether the monitors reject this client's key. A keyring without the key is an error, because
// it proves nothing about Ceph.
func (c Client) IsRejected(ctx context.Context) (bool, error) {
	if err := errors.Join(cephconf.CheckFiles(c.Conf, c.Keyring, c.User), cephconf.ExplainKeyring(c.Keyring, c.User)); err != nil {
		return false, err
	}
	_, err := c.ceph(ctx, "fsid")
	var failed *program.Error
	if errors.As(err, &failed) && strings.Contains(failed.Output, "RADOS permission denied") {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("connect to Ceph as client.%s: %w", c.User, err)
	}
	return false, nil
}
