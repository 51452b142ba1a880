package nut

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// ErrLoginRefused is returned for an unknown user, a wrong password, and a user without `upsmon secondary`. upsd
// gives the same response to all three.
var ErrLoginRefused = errors.New("upsd refuses the login")

// Account is a user of upsd.users.
type Account struct{ User, Password string }

// CheckLogin logs in at a UPS, and out again. That has no effect on the UPS. upsd logs two lines if it succeeds.
func CheckLogin(ctx context.Context, address, ups string, account Account) error {
	return withLoginSession(ctx, address, func(s session) error { return s.logIn(ups, account) })
}

// StayLoggedIn logs in at a UPS as a secondary upsmon does, so that the primary upsmon waits before it cuts the
// power. It returns nil once ctx is done, and an error if the login fails or is lost.
//
// It sends a request every interval, because upsd drops a client after a minute of silence. Each response must
// arrive within timeout.
func StayLoggedIn(ctx context.Context, address, ups string, account Account, interval, timeout time.Duration) error {
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	deadline := time.AfterFunc(timeout, disconnect)
	defer deadline.Stop()
	err := withLoginSession(connected, address, func(s session) error {
		if err := s.logIn(ups, account); err != nil {
			return err
		}
		for {
			deadline.Reset(interval + timeout)
			if clock.Pause(connected, interval) != nil {
				return connected.Err()
			}
			// withSession limits the size of all responses together, which a long outage would exceed.
			s.lines = bufio.NewReader(io.LimitReader(s.conn, 1024))
			_, err := s.request("VER")
			var refused refusal
			if err != nil && !errors.As(err, &refused) {
				return err
			}
		}
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// logIn sends LOGIN. upsd accepts any USERNAME and PASSWORD, and checks them only then.
func (s session) logIn(ups string, account Account) error {
	for _, line := range []string{"USERNAME " + account.User, "PASSWORD " + quote(account.Password), "LOGIN " + ups} {
		response, err := s.request(line)
		if errors.Is(err, refusal("ACCESS-DENIED")) {
			return ErrLoginRefused
		}
		if err != nil {
			return err
		}
		if !strings.HasPrefix(response, "OK") {
			return errors.New("the response to a login is not that of upsd") // it might repeat the password
		}
	}
	return nil
}

// quote returns a string as one word of the protocol. For upsd a plain # is a syntax error, also inside quotes.
func quote(text string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "#", `\#`, "\n", "", "\r", "").Replace(text) + `"`
}
