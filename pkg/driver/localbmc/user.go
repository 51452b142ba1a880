package localbmc

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// operator is the privilege OPERATOR, the least with which the power can be switched (IPMI 2.0
// appendix G).
const operator = "3"

// HasUser reports whether the port's table of users has this name.
func (b BMC) HasUser(ctx context.Context, port Port, name string) (bool, error) {
	users, err := b.users(ctx, port)
	return slices.ContainsFunc(users, func(u user) bool { return u.name == name }), err
}

func (b BMC) users(ctx context.Context, port Port) ([]user, error) {
	out, err := b.tool(ctx, "-c", "user", "list", strconv.Itoa(port.Channel))
	users := parseUsers(out)
	if len(users) == 0 {
		return nil, errors.Join(errors.New("list users of the BMC: ipmitool shows none"), err)
	}
	return users, nil
}

// SetUser creates the user, or changes the one that has this name: it gets the password, the
// privilege OPERATOR on the port, and is enabled. After an error it can be repeated.
func (b BMC) SetUser(ctx context.Context, port Port, name, password string) error {
	users, err := b.users(ctx, port)
	if err != nil {
		return err
	}
	id, err := place(users, name)
	if err != nil {
		return err
	}
	channel, number := strconv.Itoa(port.Channel), strconv.Itoa(id)
	if !slices.Contains(users, user{id, name}) {
		if _, err := b.tool(ctx, "user", "set", "name", number, name); err != nil {
			return fmt.Errorf("create user %s in the BMC: %w", name, err)
		}
	}
	if err := b.setPassword(ctx, number, password); err != nil {
		return fmt.Errorf("set password of the BMC's user %s: %w", name, err)
	}
	// Boards differ in which of these they accept. Each sets the privilege. callin=off would restrict the user to callbacks.
	_, levelErr := b.tool(ctx, "user", "priv", number, operator, channel)
	_, accessErr := b.tool(ctx, "channel", "setaccess", channel, number, "callin=on", "ipmi=on", "link=off", "privilege="+operator)
	if accessErr != nil {
		_, accessErr = b.tool(ctx, "channel", "setaccess", channel, number, "ipmi=on", "privilege="+operator)
	}
	if levelErr != nil && accessErr != nil {
		return fmt.Errorf("give the BMC's user %s the privilege OPERATOR: %w", name, accessErr)
	}
	if _, err := b.tool(ctx, "user", "enable", number); err != nil {
		return fmt.Errorf("enable the BMC's user %s: %w", name, err)
	}
	return nil
}

// place returns the number of the user with this name, or a free one. Number 1 is the user without a
// name (IPMI 2.0 §6.9.1), and board makers use 2.
func place(users []user, name string) (int, error) {
	free := 0
	for _, u := range users {
		if u.name == name {
			return u.id, nil
		}
		if u.name == "" && u.id > 2 && free == 0 {
			free = u.id
		}
	}
	if free == 0 {
		return 0, fmt.Errorf("the BMC has no free user among its %d", len(users))
	}
	return free, nil
}

// setPassword passes the password in a file of its own, because other users of this machine can read
// the arguments of every program. The file is on a tmpfs, and only root can read it.
func (b BMC) setPassword(ctx context.Context, number, password string) error {
	if strings.Trim(password, letters) != "" || password == "" {
		return errors.New("a password of letters and digits is needed") // ipmitool has its own way with quotes
	}
	dir, err := os.MkdirTemp(runtimeDir(), "keepone-bmc-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "commands")
	if err := os.WriteFile(path, []byte("user set password "+number+" "+password+"\n"), 0o600); err != nil {
		return err
	}
	_, err = b.tool(ctx, "exec", path)
	return err
}

func runtimeDir() string {
	if os.Geteuid() == 0 {
		return "/run"
	}
	return "" // a test
}

const (
	letters        = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	passwordLength = 16 // what each IPMI 2.0 BMC stores
)

// NewPassword returns a random password of 16 letters and digits. It has both cases and a digit, which
// some BMCs demand.
func NewPassword() string {
	for {
		password := make([]byte, passwordLength)
		for i := range password {
			n, err := rand.Int(rand.Reader, big.NewInt(int64(len(letters))))
			if err != nil {
				panic(err) // crypto/rand never fails on Linux
			}
			password[i] = letters[n.Int64()]
		}
		text := string(password)
		if strings.ContainsAny(text, letters[:26]) && strings.ContainsAny(text, letters[26:52]) && strings.ContainsAny(text, letters[52:]) {
			return text
		}
	}
}
