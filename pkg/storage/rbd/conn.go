//go:build cgo

// Package rbd talks to Ceph. It checks an image and its cluster, cuts off an old holder's clients, and provides
// the new holder's data client. Calls into librbd can't be canceled, so they run in a helper process that is
// killed if it hangs. Control connections time out after five seconds. A data connection never does, because a
// write that has timed out may still reach the disk.
package rbd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// Conn is one client of the cluster. Its methods are for one goroutine at a time.
type Conn struct {
	conn  *rados.Conn
	user  string
	pools map[string]*rados.IOContext
	// monitors is the file of the monitors that Ceph has reported, known is the content of that file, and
	// configured is mon_host in Ceph's configuration.
	monitors, configured string
	known                cephconf.Monitors
	// settings are Ceph's settings as this client received them, before its own changes.
	settings map[string]string
	// timeout applies to one request on a control connection, and for a new osdmap on any.
	timeout time.Duration
	// hung is set once a call into Ceph has been abandoned. The process should then exit soon.
	hung bool
}

// uncached makes the OSDs acknowledge each write. librbd's own cache (write-around) acknowledges it
// at once, and forgets an error if no write is in progress at the next flush: the flush succeeds
// although the data is lost (I8; measured on Ceph 16 with a client that was cut off). The second
// setting is for pools and images that enable the cache, which takes precedence over a client's
// setting.
var uncached = map[string]string{"rbd_cache": "false", "rbd_cache_max_dirty": "0"}

// attentive makes a client switch to another monitor soon after its own is lost. By default it notices that after
// 30 s, and gets no new map of the OSDs until then.
var attentive = map[string]string{
	"mon_client_ping_interval": "1", "mon_client_ping_timeout": "4", // seconds
	"mon_client_hunt_parallel": "0", // contacts all monitors at once
}

// Control opens a control connection: every call on it returns or fails within about ceph.Timeout.
func Control(ceph storage.Ceph) (*Conn, error) {
	return dial(ceph, map[string]string{
		"client_mount_timeout": timeoutOption(ceph),
		"rados_osd_op_timeout": timeoutOption(ceph),
		"rados_mon_op_timeout": timeoutOption(ceph),
	})
}

// Data opens a data connection. Only connecting has a timeout, even if Ceph's configuration sets one for requests,
// because a single write that timed out would fail the volume.
func Data(ceph storage.Ceph) (*Conn, error) {
	c, err := dial(ceph, map[string]string{
		"client_mount_timeout": timeoutOption(ceph),
		"rados_osd_op_timeout": "0",
		"rados_mon_op_timeout": "0",
	})
	if err != nil {
		return nil, err
	}
	// A watch expires during a pause of Ceph or of the network. Without this setting, librbd may then release the lock and
	// take it again, and a write in between fails the volume. An entry that librbd adds lasts as long as ours (I6).
	if err := c.conn.SetConfigOption("rbd_blocklist_on_break_lock", "true"); err != nil {
		c.Close()
		return nil, fail(fault.CodeCephConfig, "set Ceph's rbd_blocklist_on_break_lock: %v", err)
	}
	return c, nil
}

// timeoutOption returns the timeout as Ceph takes it, in whole seconds.
func timeoutOption(ceph storage.Ceph) string {
	return strconv.Itoa(int(max(ceph.Timeout, storage.CephTimeout).Round(time.Second) / time.Second))
}

// Timeout returns how long one request on a control connection may take.
func (c *Conn) Timeout() time.Duration { return c.timeout }

func dial(ceph storage.Ceph, options map[string]string) (*Conn, error) {
	for _, file := range []string{ceph.Conf, ceph.Keyring} {
		if _, err := os.Stat(file); file != "" && errors.Is(err, fs.ErrNotExist) {
			return nil, fail(fault.CodeCephConfig, "%s does not exist: set it in the node file", file)
		}
	}
	if err := cephconf.CheckFiles(ceph.Conf, ceph.Keyring, ceph.User); err != nil {
		return nil, fail(fault.CodeCephConfig, "%v", err)
	}
	conn, err := rados.NewConnWithUser(ceph.User)
	if err != nil {
		return nil, fmt.Errorf("create ceph client: %w", err)
	}
	if err := conn.ReadConfigFile(ceph.Conf); err != nil {
		return nil, fail(fault.CodeCephConfig, "read %s: %v", ceph.Conf, err)
	}
	if ceph.Keyring != "" {
		options["keyring"] = ceph.Keyring
	}
	maps.Copy(options, uncached)
	maps.Copy(options, attentive)
	for name, value := range options {
		if err := conn.SetConfigOption(name, value); err != nil {
			return nil, fail(fault.CodeCephConfig, "set Ceph's %s: %v", name, err)
		}
	}
	c := &Conn{conn: conn, user: ceph.User, pools: map[string]*rados.IOContext{}, settings: map[string]string{}, monitors: ceph.Monitors, timeout: max(ceph.Timeout, storage.CephTimeout)}
	if err := c.addMonitors(); err != nil {
		return nil, err
	}
	if err := conn.Connect(); err != nil {
		return nil, notConnected(err, ceph)
	}
	return c, c.ownSettings()
}

// notConnected returns why Ceph refused the connection. Ceph refuses a client without a key in the same way as one
// whose key may not connect, so the keyring is checked first.
func notConnected(err error, ceph storage.Ceph) error {
	if ceph.Keyring != "" && errno(err) != unix.ETIMEDOUT {
		if cause := cephconf.ExplainKeyring(ceph.Keyring, ceph.User); cause != nil {
			return fail(fault.CodeCephConfig, "%v", cause)
		}
	}
	if errno(err) == unix.EIO {
		if cause := cephconf.ExplainLibrary(ceph.Keyring); cause != nil {
			return fail(fault.CodeCephConfig, "%v", cause)
		}
	}
	if isRefusal(err) {
		return fail(fault.CodeNoCap, "Ceph refuses to connect client.%s: its key differs from the one in Ceph, or it lacks mon 'profile rbd'; compare %s with `ceph auth get client.%[1]s`%[3]s",
			ceph.User, cmp.Or(ceph.Keyring, "its keyring"), keyTypeHint(ceph))
	}
	return classify(err, "connect to Ceph as client."+ceph.User)
}

// keyTypeHint returns another possible cause of a refusal, or "" if the key has the type that every library knows. The
// library of Ceph 20 does not fail on an unknown type, but connects without a key.
func keyTypeHint(ceph storage.Ceph) string {
	keyType, isNew := cephconf.NewKeyType(ceph.Keyring, ceph.User)
	if !isNew {
		return ""
	}
	return fmt.Sprintf(". If `ceph-authtool --list` can't read that file, upgrade this node's Ceph packages, because the key has the type %s", keyType)
}

// ownSettings keeps librbd from blocklisting by itself when a lock is broken. It would replace our
// entry by one with Ceph's short default expiry, and a client that resumes after that could write
// again (I6). If Data or an image's own setting enables it nevertheless, the expiry is as long as ours.
func (c *Conn) ownSettings() error {
	for _, s := range unsafeSettings {
		if value, err := c.conn.GetConfigOption(s.name); err == nil { // unknown to this Ceph: harmless
			c.settings[s.name] = value
		}
	}
	for name, value := range map[string]string{
		"rbd_blocklist_on_break_lock":  "false",
		"rbd_blocklist_expire_seconds": strconv.FormatInt(int64(blocklistFor/time.Second), 10),
	} {
		if err := c.conn.SetConfigOption(name, value); err != nil {
			return fail(fault.CodeCephConfig, "set Ceph's %s: %v", name, err)
		}
	}
	return nil
}

// Close shuts the client down. A client that has hung stays until the process exits.
func (c *Conn) Close() {
	if c.hung {
		return
	}
	for _, ioctx := range c.pools {
		ioctx.Destroy()
	}
	c.conn.Shutdown()
}

// Hung reports whether a call was left behind in Ceph.
func (c *Conn) Hung() bool { return c.hung }

// Address returns the address of this client, as it appears in the blocklist and among lock owners.
func (c *Conn) Address() (string, error) {
	addrs, err := c.conn.GetAddrs()
	if err != nil {
		return "", classify(err, "read own address")
	}
	return strings.TrimPrefix(strings.TrimPrefix(addrs, "v2:"), "v1:"), nil
}

// MapOptions returns the options for all kernel mappings, from Ceph's configuration file or from the monitors.
func (c *Conn) MapOptions() string {
	options, err := c.conn.GetConfigOption("rbd_default_map_options")
	if err != nil {
		return "" // unknown to this Ceph
	}
	return options
}

// Barrier waits until this client has the latest committed osdmap.
func (c *Conn) Barrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- c.conn.WaitForLatestOSDMap() }()
	select {
	case err := <-done:
		return classify(err, "wait for the latest osdmap")
	case <-ctx.Done():
		c.hung = true
		return fail(fault.CodeCephAway, "timed out waiting for an osdmap from Ceph's monitors")
	}
}

func (c *Conn) pool(volume core.VolumeSpec) (*rados.IOContext, error) {
	return c.ioctx(volume.Pool, volume.Namespace)
}

func (c *Conn) ioctx(pool, namespace string) (*rados.IOContext, error) {
	key := pool + "/" + namespace
	if ioctx := c.pools[key]; ioctx != nil {
		return ioctx, nil
	}
	ioctx, err := c.conn.OpenIOContext(pool)
	if errors.Is(err, rados.ErrNotFound) {
		return nil, fail(fault.CodeImageMissing, "Ceph has no pool %q", pool)
	}
	if err != nil {
		return nil, classify(err, "open pool "+pool)
	}
	ioctx.SetNamespace(namespace)
	c.pools[key] = ioctx
	return ioctx, nil
}

// open opens the image. Only an image that is open for writing is watched by this client.
func (c *Conn) open(volume core.VolumeSpec, readOnly bool) (*rbd.Image, error) {
	ioctx, err := c.pool(volume)
	if err != nil {
		return nil, err
	}
	how := rbd.OpenImage
	if readOnly {
		how = rbd.OpenImageReadOnly
	}
	img, err := how(ioctx, volume.Image, rbd.NoSnapshot)
	if errors.Is(err, rbd.ErrNotFound) {
		return nil, fail(fault.CodeImageMissing, "pool %s has no image %q: if there never was one, create it with keepone volume create SERVICE --size SIZE --from TARBALL; "+
			"otherwise see `rbd ls %[1]s` and `rbd trash ls %[1]s`", volume.Pool, volume.Image)
	}
	if errno(err) == unix.ETIMEDOUT && c.pausedNow() {
		return nil, fail(fault.CodeCephAway, "%s", storage.Checked{Paused: true}.Waits())
	}
	if isRefusal(err) {
		return nil, c.refusedImage(volume)
	}
	if err != nil {
		return nil, classify(err, "open image "+volume.Name())
	}
	return img, nil
}
