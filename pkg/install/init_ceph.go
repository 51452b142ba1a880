package install

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// cephPlan is what `keepone init` found of Ceph, and what it will do there.
type cephPlan struct {
	conf     string // text of the ceph.conf to write; empty: there is one
	asked    cephcli.Client
	isAdmin  bool // the key in use may create pools and users
	later    bool // the operator connects this node to Ceph later
	pools    []cephcli.Pool
	newPool  bool // init creates the pool
	initPool bool // init prepares the pool for images
	needUser bool // keepone's user has to be created, or to get the caps for the pool
}

// shortestKey is the size of a key in bytes: type, time, length, and a secret of 16 bytes.
const shortestKey = 28

// errLater is returned if the operator leaves Ceph for later.
var errLater = errors.New("left for later")

// findCeph finds Ceph's configuration, a key, and the pools. It asks for what is missing.
func (f *firstNode) findCeph(ctx context.Context) error {
	err := f.askCeph(ctx)
	for err != nil && !errors.Is(err, console.ErrNotConfirmed) && !errors.Is(err, console.ErrRefused) && !errors.Is(err, errLater) {
		if ctx.Err() != nil {
			return fmt.Errorf("%w: nothing was done", console.ErrNotConfirmed)
		}
		if err = f.offerRetry(ctx, err); err == nil {
			err = f.askCeph(ctx)
		}
	}
	if errors.Is(err, errLater) {
		f.ceph = cephPlan{later: true, conf: f.ceph.conf}
		return nil
	}
	return err
}

func (f *firstNode) askCeph(ctx context.Context) error {
	conf, err := f.cephConf(ctx)
	if err != nil {
		return err
	}
	if err := f.cephKey(ctx, conf); err != nil {
		return err
	}
	if f.ceph.pools, err = f.ceph.asked.Pools(ctx); err != nil {
		return explainLibrary(ctx, err, f.ceph.asked)
	}
	f.reportMonitors(ctx)
	return nil
}

// offerRetry lets the operator correct a problem. It returns nil if Ceph should be queried again.
func (f *firstNode) offerRetry(ctx context.Context, problem error) error {
	advice := "Check Ceph's configuration and key"
	switch {
	case errors.Is(problem, errOldLibrary):
		advice = "If the distribution has no such version, use Ceph's own package repository"
	case errors.Is(problem, cephcli.ErrSilent):
		advice = "Check the addresses of the monitors, and the network to them"
	case errors.Is(problem, cephcli.ErrDenied):
		advice = "Check the key of client." + f.ceph.asked.User
	}
	if !f.a.Asks {
		return fmt.Errorf("%w: Ceph can't be used: %w. %s", console.ErrRefused, problem, advice)
	}
	f.c.Notice("\nCeph can't be used: %v. %s.", problem, advice)
	again, err := f.a.Again(ctx, "ceph-again", "try again")
	if err == nil && !again {
		return errLater
	}
	return err
}

// cephConf returns the path of a ceph.conf. Without one it makes a temporary one from the addresses
// of the monitors.
func (f *firstNode) cephConf(ctx context.Context) (string, error) {
	path := f.node.Ceph.Conf
	f.ceph.conf = ""
	if isFile(path) {
		return path, nil
	}
	managed := findManagedCeph(ctx, "/")
	if f.a.Asks && managed.conf == "" {
		f.c.Notice("\nThis node has no %s. Copy it from a machine that uses Ceph, in another shell, and press Enter:", path)
		f.c.Show("  scp root@MONITOR:/etc/ceph/ceph.conf root@MONITOR:/etc/ceph/ceph.client.admin.keyring %s/\n", filepath.Dir(path))
		f.c.Notice("Or type the addresses of Ceph's monitors. To connect Ceph later, type later.")
	}
	q := dialogue.Question{Key: "ceph-monitors", Text: "Ceph's monitors, with commas", Check: func(answer string) error {
		switch {
		case answer == "" && isFile(path), answer == dialogue.Later:
			return nil
		case answer == "":
			return fmt.Errorf("there is no %s, and the addresses of the monitors are not known", path)
		}
		_, err := monitorHosts(answer)
		return err
	}}
	if managed.conf != "" {
		q.Proposal, q.Source = managed.monitors, "found in "+managed.conf
	}
	answer, err := f.a.Text(ctx, q)
	switch {
	case err != nil:
		return "", err
	case answer == "":
		return path, nil
	case answer == dialogue.Later:
		return "", errLater
	}
	hosts, err := monitorHosts(answer)
	if err != nil {
		return "", err
	}
	f.ceph.conf = newCephConf(strings.Join(hosts, ","))
	return f.temporary("ceph.conf", f.ceph.conf)
}

func newCephConf(monitors string) string {
	return fmt.Sprintf("# Written by keepone init.\n[global]\nmon_host = %s\n", monitors)
}

// monitorHosts returns the parts of a list of addresses or host names, each with or without a port.
func monitorHosts(text string) ([]string, error) {
	hosts := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
	for _, host := range hosts {
		if strings.Trim(strings.ToLower(host), "abcdefghijklmnopqrstuvwxyz0123456789.-:[]") != "" {
			return nil, fmt.Errorf("%s is not an address", host)
		}
	}
	if len(hosts) == 0 {
		return nil, errors.New("at least one address is needed")
	}
	return hosts, nil
}

// cephKey chooses the key with which keepone queries Ceph: the administrator's, or else its own. If there is
// neither, it prompts for the administrator's.
func (f *firstNode) cephKey(ctx context.Context, conf string) error {
	own := f.node.Ceph.Keyring
	admin := filepath.Join(filepath.Dir(f.node.Ceph.Conf), "ceph.client.admin.keyring")
	use := func() bool {
		found := cmp.Or(cephconf.AdminKeyring(f.node.Ceph.Conf), findManagedCeph(ctx, "/").adminKeyringFor(ctx, conf))
		switch {
		case found != "":
			f.ceph.asked, f.ceph.isAdmin = cephcli.Client{Conf: conf, Keyring: found, User: "admin"}, true
		case isFile(own):
			f.ceph.asked, f.ceph.isAdmin = cephcli.Client{Conf: conf, Keyring: own, User: f.node.Ceph.User}, false
		default:
			return false
		}
		return true
	}
	if use() {
		return nil
	}
	if f.a.Asks {
		f.c.Notice("\nkeepone needs a Ceph user of its own. To create it, keepone uses the administrator's key once and does not store it. "+
			"Copy %s here and press Enter, or type the key. `ceph auth get-key client.admin` prints it on a monitor, with cephadm in `cephadm shell`. To create the user yourself later, type later.", admin)
	}
	key, err := f.a.Password(ctx, dialogue.Question{Key: "ceph-admin-key", Text: "Key of client.admin", Check: func(key string) error {
		if key == "" && !use() {
			return fmt.Errorf("there is neither %s nor %s", admin, own)
		}
		if key == "" || key == dialogue.Later {
			return nil
		}
		if data, err := base64.StdEncoding.DecodeString(key); err != nil || len(data) < shortestKey {
			return errors.New("that is not a complete key: it has 40 or 60 letters and digits, such as AQCQ...Jsg==")
		}
		return nil
	}})
	switch {
	case err != nil || key == "":
		return err
	case key == dialogue.Later:
		return errLater
	}
	path, err := f.temporary("keyring", fmt.Sprintf("[client.admin]\n\tkey = %s\n", key))
	f.ceph.asked, f.ceph.isAdmin = cephcli.Client{Conf: conf, Keyring: path, User: "admin"}, true
	return err
}

func (f *firstNode) reportMonitors(ctx context.Context) {
	monitors, err := f.ceph.asked.Monitors(ctx)
	if err != nil { // Ceph has listed the pools, so this error is not fatal
		f.c.Notice("Ceph's monitors are not known: %v.", err)
		return
	}
	f.c.Notice("Ceph responds. Its monitors are %s.", strings.Join(monitors, ", "))
	known := cephconf.Monitors{Monitors: monitors}
	setting := cephconf.MonHost(ctx, f.ceph.asked.Conf, f.node.Ceph.User)
	if setting == "" { // Ceph finds its monitors in another way
		return
	}
	if f.ceph.conf != "" { // keepone writes it
		f.ceph.conf = newCephConf(known.Complete(ctx, setting))
	} else if problem := known.Problem(ctx, setting, f.node.Ceph.Conf); problem != "" {
		f.c.Notice("%s.", problem)
	}
}

// offerUser asks whether keepone may create its user, if that can't use the pool yet.
func (f *firstNode) offerUser(ctx context.Context, pool string) error {
	user := f.node.Ceph.User
	if isFile(f.node.Ceph.Keyring) && !f.ceph.newPool {
		own := cephcli.Client{Conf: f.ceph.asked.Conf, Keyring: f.node.Ceph.Keyring, User: user}
		err := own.CheckPool(ctx, pool)
		if err == nil {
			return nil
		}
		if !f.ceph.isAdmin {
			f.c.Notice("keepone's Ceph user can't use this pool yet: %v.", err)
		}
	}
	var err error
	if f.ceph.isAdmin {
		f.ceph.needUser, err = f.a.AgreeOr(ctx, "ceph-user", fmt.Sprintf("keepone needs the Ceph user client.%s, which may use the pool %s and cut off lost nodes. Create it?", user, pool), "yes")
	}
	f.ceph.later = !f.ceph.needUser
	return err
}

// prepareCeph writes ceph.conf, and creates the pool and the user, as far as they are missing.
func (f *firstNode) prepareCeph(ctx context.Context) error {
	settings, admin := f.node.Ceph, f.ceph.asked
	if f.ceph.conf != "" {
		if err := os.MkdirAll(filepath.Dir(settings.Conf), 0o755); err != nil {
			return fmt.Errorf("write Ceph's configuration: %w", err)
		}
		if err := writeNewFile(settings.Conf, f.ceph.conf, 0o644); err != nil {
			return err
		}
		f.c.Notice("%s is written.", settings.Conf)
	}
	if f.plan.service == nil || f.plan.service.Volume.LUN != "" {
		return nil
	}
	pool := f.plan.service.Volume.Pool
	if f.ceph.initPool {
		if err := admin.CreatePool(ctx, pool); err != nil {
			return err
		}
		f.c.Notice("Ceph's pool %s is ready for images.", pool)
	}
	if f.ceph.newPool {
		if err := admin.ShortenReadLease(ctx, pool); err != nil {
			f.c.Notice("If Ceph runs on the nodes, a failover after a hang takes 12 s longer: %v. `keepone ceph setup --tune` prints the command.", err)
		}
	}
	if !f.ceph.needUser {
		return nil
	}
	caps := ceph.NewCaps([]ceph.Use{{Pool: pool}})
	keyring, err := admin.PutUser(ctx, settings.User, cephcli.Caps{Mon: caps.Mon, OSD: caps.OSD, Mgr: caps.Mgr})
	if err != nil {
		return err
	}
	if err := atomicfile.Write(settings.Keyring, []byte(keyring), 0o600); err != nil {
		return fmt.Errorf("write keyring: %w", err)
	}
	own := cephcli.Client{Conf: settings.Conf, Keyring: settings.Keyring, User: settings.User}
	if err := own.CheckPool(ctx, pool); err != nil {
		return fmt.Errorf("%w: the new user does not work: %w", console.ErrFailed, explainLibrary(ctx, err, own))
	}
	f.c.Notice("Ceph's user client.%s can use the pool %s. Its key is in %s.", settings.User, pool, settings.Keyring)
	return nil
}

// temporary writes a file that is removed when init ends.
func (f *firstNode) temporary(name, text string) (string, error) {
	if f.scratch == "" {
		dir, err := os.MkdirTemp("", "keepone-init-")
		if err != nil {
			return "", fmt.Errorf("create temporary directory: %w", err)
		}
		f.scratch = dir
	}
	path := filepath.Join(f.scratch, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return "", fmt.Errorf("write temporary file: %w", err)
	}
	return path, nil
}

func (f *firstNode) removeScratch() {
	if f.scratch == "" {
		return
	}
	if err := os.RemoveAll(f.scratch); err != nil {
		f.c.Notice("Remove %s, which may contain a key: %v.", f.scratch, err)
	}
}
