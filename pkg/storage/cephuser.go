package storage

import (
	"encoding/json"
	"sync"
)

// CephUser is the user with which a daemon's helpers connect to Ceph. A rotation of the key replaces the user while
// the daemon runs. It is safe for concurrent use.
type CephUser struct {
	mu       sync.Mutex
	name     string
	keyring  string
	replaced chan struct{}
}

// NewCephUser returns the user with this name, which has no "client.".
func NewCephUser(name, keyring string) *CephUser {
	return &CephUser{name: name, keyring: keyring, replaced: make(chan struct{})}
}

// Get returns the name of the user and the path of its keyring.
func (u *CephUser) Get() (name, keyring string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.name, u.keyring
}

// Replace makes all later helpers connect as another user.
func (u *CephUser) Replace(name, keyring string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.name = name
	u.keyring = keyring
	close(u.replaced)
	u.replaced = make(chan struct{})
}

// Following returns settings that always reach a helper with the current user, however long they are kept. Their
// fields User and Keyring are not updated, so code in the daemon must read them from the result of Current.
func (c Ceph) Following(user *CephUser) Ceph {
	c.User, c.Keyring = user.Get()
	c.follows = user
	return c
}

// Current returns the settings with the current user. The result does not follow later changes.
func (c Ceph) Current() Ceph {
	if c.follows != nil {
		c.User, c.Keyring = c.follows.Get()
		c.follows = nil
	}
	return c
}

// UserReplaced returns a channel that is closed when the current user is replaced. It returns nil for settings that
// follow no user.
func (c Ceph) UserReplaced() <-chan struct{} {
	if c.follows == nil {
		return nil
	}
	c.follows.mu.Lock()
	defer c.follows.mu.Unlock()
	return c.follows.replaced
}

// MarshalJSON encodes the settings with the current user. Every job reaches its helper as JSON, so no feature can
// start a helper with a user that was deleted.
func (c Ceph) MarshalJSON() ([]byte, error) {
	type withoutMethods Ceph
	return json.Marshal(withoutMethods(c.Current()))
}
