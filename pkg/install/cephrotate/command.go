package cephrotate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// Options are the options of `keepone ceph rotate-key`.
type Options struct {
	KeyType      string // "aes" or "aes256k"; empty: the type that Ceph prefers
	AdminKeyring string // empty: the administrator's keyring beside ceph.conf, if there is one
	NewKeyring   string // contains the key of the new user, which was created on another machine
	AllowDown    bool
	KeepOldUser  bool
	Cancel       bool
}

// administrator is Ceph with the admin key. cephcli.Client implements it.
type administrator interface {
	HasKeyTypes(ctx context.Context) (bool, error)
	CopyUser(ctx context.Context, from, to, keyType string) (key string, err error)
	ClientsOf(ctx context.Context, user string) ([]string, error)
	DeleteUser(ctx context.Context, user string) error
}

// command is one run of `keepone ceph rotate-key`.
type command struct {
	Options
	c     *console.Console
	admin administrator // nil if this node has no admin key
	// isRejected reports whether Ceph rejects the key in a keyring.
	isRejected func(ctx context.Context, user, keyring string) (bool, error)
	// currentType is the type of this node's key, or 0 if it is unknown.
	currentType cephconf.KeyType
}

// Run starts a rotation, or continues the one in progress as far as possible.
func Run(ctx context.Context, c *console.Console, o Options) error {
	if err := o.check(); err != nil {
		return console.WrongUsage(err)
	}
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	client := func(user, keyring string) cephcli.Client {
		return cephcli.Client{Conf: node.Ceph.Conf, Keyring: keyring, User: user, MonitorsFile: filepath.Join(node.DataDir, cephconf.MonitorsFile)}
	}
	cmd := command{Options: o, c: c, isRejected: func(ctx context.Context, user, keyring string) (bool, error) {
		return client(user, keyring).IsRejected(ctx)
	}}
	cmd.currentType, _ = cephconf.TypeInKeyring(node.Ceph.Keyring, node.Ceph.User) // a damaged key may be why it is rotated
	adminKeyring := cmp.Or(o.AdminKeyring, cephconf.AdminKeyring(node.Ceph.Conf))
	if _, err := os.Stat(adminKeyring); err == nil {
		cmd.admin = client("admin", adminKeyring)
	} else if o.AdminKeyring != "" {
		return console.WrongUsage(fmt.Errorf("read --admin-keyring: %w", err))
	}
	err = cmd.run(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: the command was interrupted. Run it again to continue", console.ErrUnknown)
	}
	return err
}

func (o Options) check() error {
	isToContinue := o.KeyType != "" || o.NewKeyring != "" || o.KeepOldUser
	switch {
	case o.KeyType != "" && o.KeyType != cephconf.AES.String() && o.KeyType != cephconf.AES256K.String():
		return fmt.Errorf("--key-type is %q: it must be aes or aes256k", o.KeyType)
	case o.Cancel && isToContinue:
		return errors.New("--cancel can't be combined with --key-type, --new-keyring or --keep-old-user")
	}
	return nil
}

// run takes the step of each phase in turn.
func (cmd *command) run(ctx context.Context) error {
	snapshot, err := cmd.c.Snapshot(ctx)
	if err != nil {
		return err
	}
	if !snapshot.Facts.Quorum {
		return fmt.Errorf("%w: nothing was done. `keepone status` shows which nodes are unreachable", console.ErrNoQuorum)
	}
	r := load(&snapshot.State)
	if cmd.Cancel || r.Phase == phaseCancelling {
		return cmd.cancel(ctx, r)
	}
	if r.Phase == phaseNone {
		if r, err = cmd.begin(ctx, r); err != nil {
			return err
		}
	}
	if r.Phase == phasePreparing {
		if r, err = cmd.switchNodes(ctx, r); err != nil {
			return err
		}
	}
	return cmd.retire(ctx, r)
}

func (cmd *command) call(ctx context.Context, method string, in step) (result, error) {
	in.AllowDown = cmd.AllowDown
	var out result
	err := cmd.c.CallAttended(ctx, method, in, &out, "run the command again to continue")
	return out, err
}

func (cmd *command) begin(ctx context.Context, last Rotation) (Rotation, error) {
	if cmd.NewKeyring != "" {
		return last, fmt.Errorf("%w: no rotation is in progress: run the command without --new-keyring to start one", console.ErrRefused)
	}
	if _, err := cmd.typeOption(ctx); err != nil { // also tests the admin key
		return last, err
	}
	question := "All nodes will switch to a new Ceph user with a new key. Services keep running."
	if last.Current != "" {
		question = fmt.Sprintf("The rotation to client.%s has finished, and this starts another one. %s", last.Current, question)
	}
	if err := cmd.c.Confirm(ctx, question); err != nil {
		return last, err
	}
	out, err := cmd.call(ctx, methodBegin, step{})
	return out.Rotation, err
}

// typeOption returns the value of Ceph's option --key-type, or "" to omit the option.
func (cmd *command) typeOption(ctx context.Context) (string, error) {
	wanted := cmd.KeyType
	if wanted == "" && cmd.currentType == cephconf.AES256K { // Ceph may prefer the weaker type
		wanted = cephconf.AES256K.String()
	}
	if cmd.admin == nil {
		return wanted, nil
	}
	hasTypes, err := cmd.admin.HasKeyTypes(ctx)
	switch {
	case err != nil:
		return "", err
	case hasTypes:
		return wanted, nil
	case wanted == cephconf.AES256K.String():
		return "", fmt.Errorf("%w: this Ceph has no keys of the type aes256k: upgrade it to 19.2.6, 20.2.4 or later", console.ErrRefused)
	}
	return "", nil
}

func (cmd *command) switchNodes(ctx context.Context, r Rotation) (Rotation, error) {
	key, err := cmd.newKey(ctx, r)
	if err != nil {
		return r, err
	}
	keyType, err := cephconf.TypeOfKey(key)
	if err != nil {
		return r, fmt.Errorf("read the key of client.%s: %w", r.To, err)
	}
	if cmd.KeyType != "" && cmd.KeyType != keyType.String() {
		return r, fmt.Errorf("%w: client.%s already has a key of the type %s: run `keepone ceph rotate-key --cancel`, and start again", console.ErrRefused, r.To, keyType)
	}
	cmd.c.Printf("The new user is client.%s, with a key of the type %s.\n", r.To, keyType)
	out, err := cmd.call(ctx, methodSwitch, step{To: r.To, Key: key})
	return out.Rotation, err
}

// newKey returns the key of the new user, which it creates if it has the admin key.
func (cmd *command) newKey(ctx context.Context, r Rotation) (string, error) {
	if cmd.NewKeyring != "" {
		if err := cephconf.CheckFiles("", cmd.NewKeyring, r.To); err != nil {
			return "", fmt.Errorf("%w: %w", console.ErrRefused, err)
		}
		key, err := cephconf.Key(cmd.NewKeyring, r.To)
		if err != nil {
			return "", fmt.Errorf("%w: %w", console.ErrRefused, err)
		}
		return key, nil
	}
	keyType, err := cmd.typeOption(ctx)
	if err != nil {
		return "", err
	}
	if cmd.admin == nil {
		cmd.c.Printf("%s", creationScript(r, keyType))
		return "", fmt.Errorf("the rotation is %w: this node has no admin key. Run the commands above on a machine that has one, "+
			"copy new.keyring here, and run `keepone ceph rotate-key --new-keyring new.keyring`", api.ErrInProgress)
	}
	key, err := cmd.admin.CopyUser(ctx, r.From, r.To, keyType)
	if errors.Is(err, cephcli.ErrNoUser) {
		return "", fmt.Errorf("%w. Run the script of `keepone ceph setup` to create that user again, and then repeat this command", err)
	}
	return key, err
}

// creationScript returns the shell commands that create the new user with the caps of the old one.
func creationScript(r Rotation, keyType string) string {
	create := "ceph auth get-or-create " + shell.QuoteIfNeeded("client."+r.To)
	if keyType != "" {
		create += " --key-type " + keyType
	}
	return "umask 077\n" +
		create + " > new.keyring\n" +
		"ceph auth get " + shell.QuoteIfNeeded("client."+r.From) + " | grep '^[[:space:]]*caps ' >> new.keyring\n" +
		"ceph auth import -i new.keyring\n"
}

// retire deletes the old user if nothing needs it, and finishes the rotation.
func (cmd *command) retire(ctx context.Context, r Rotation) error {
	in := step{To: r.To, Keep: cmd.KeepOldUser || !isOwnUser(r.From)}
	out, err := cmd.call(ctx, methodRetire, in)
	if err != nil {
		return err
	}
	if len(out.Waits) > 0 {
		cmd.c.Printf("New connections to Ceph use client.%s. Do not delete client.%s yet:\n", r.To, r.From)
		for _, wait := range out.Waits {
			cmd.c.Printf("  - %s\n", terminal.WithFullStop(wait))
		}
		return fmt.Errorf("the rotation is %w: Ceph accepts the old key until you run this command again after these steps", api.ErrInProgress)
	}
	if !in.Keep {
		if err := cmd.deleteOldUser(ctx, r); err != nil {
			return err
		}
	}
	if _, err := cmd.call(ctx, methodFinish, in); err != nil {
		return err
	}
	if in.Keep {
		cmd.c.Printf("Done: keepone uses client.%s. client.%s was kept for other programs, and its key is still valid.\n", r.To, r.From)
		return nil
	}
	cmd.c.Printf("Done: keepone uses client.%s, and client.%s is deleted. You can remove %s from the nodes unless it contains other keys.\n",
		r.To, r.From, r.FromKeyring)
	return nil
}

// deleteOldUser returns nil once Ceph rejects the old key.
func (cmd *command) deleteOldUser(ctx context.Context, r Rotation) error {
	if cmd.admin == nil {
		rejected, err := cmd.isRejected(ctx, r.From, r.FromKeyring)
		if err != nil {
			return fmt.Errorf("check whether client.%s is deleted: %w. Add --admin-keyring, or finish without that check with --keep-old-user", r.From, err)
		}
		if rejected {
			return nil
		}
		cmd.c.Printf("ceph auth rm %s\n", shell.QuoteIfNeeded("client."+r.From))
		return fmt.Errorf("the rotation is %w: keepone has stopped using client.%s, but this node has no admin key. Unless other programs use that user, "+
			"run the command above on a machine with the admin key. Then run this command again", api.ErrInProgress, r.From)
	}
	clients, err := cmd.admin.ClientsOf(ctx, r.From)
	if err != nil {
		return err
	}
	if len(clients) > 0 {
		return fmt.Errorf("the rotation is %w: client.%s is still connected to Ceph from %s. Give those programs another key and run this command again, "+
			"or add --keep-old-user. The connection of a machine that was powered off is listed for some minutes", api.ErrInProgress, r.From, strings.Join(clients, ", "))
	}
	err = cmd.c.Confirm(ctx, fmt.Sprintf("Ceph's user client.%s will be deleted. Nothing is connected with its key, "+
		"but a script or another cluster that shares the key will lose access. --keep-old-user prevents that.", r.From))
	if err != nil {
		return err
	}
	return cmd.admin.DeleteUser(ctx, r.From)
}

// cancel deletes the new user of a rotation to which no node has switched.
func (cmd *command) cancel(ctx context.Context, r Rotation) error {
	if r.Phase == phaseNone {
		cmd.c.Printf("Done: no rotation is in progress.\n")
		return nil
	}
	in := step{To: r.To, Keep: cmd.admin == nil}
	if _, err := cmd.call(ctx, methodCancel, in); err != nil {
		return err
	}
	if cmd.admin == nil {
		cmd.c.Printf("If you have created client.%s, delete it with `ceph auth rm client.%[1]s`.\n", r.To)
	} else if err := cmd.admin.DeleteUser(ctx, r.To); err != nil {
		return err
	}
	if _, err := cmd.call(ctx, methodFinish, in); err != nil {
		return err
	}
	if !cmd.Cancel {
		return fmt.Errorf("%w: the rotation to client.%s had been cancelled, and is closed. Run the command again to start another one", console.ErrRefused, r.To)
	}
	cmd.c.Printf("Done: the rotation is cancelled, and the nodes keep client.%s.\n", r.From)
	return nil
}
