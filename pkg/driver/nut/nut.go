// Package nut reads a UPS from upsd, the server of Network UPS Tools (RFC 9271).
package nut

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
)

// Reading is what a UPS reports.
type Reading struct {
	OnBattery bool
	Low       bool // by the UPS's own threshold, while the battery discharges
	Charge    int  // per cent; -1: it does not say
	Runtime   int  // seconds; -1: it does not say

	// Discharging means that the battery discharges although the UPS reports mains. Some models do that in an outage.
	Discharging bool
	// Off means that the outlets have no power.
	Off bool
	// ForcedShutdown means that a upsmon has requested a shutdown. upsd keeps this flag until it is restarted.
	ForcedShutdown bool
}

// refusal is a response that begins with ERR.
type refusal string

func (r refusal) Error() string {
	advice := map[refusal]string{
		"UNKNOWN-UPS": ": `upsc -l HOST` shows the names", "ACCESS-DENIED": ": check the user, its password and its instcmds in upsd.users",
		"DATA-STALE": ": its driver does not reach the UPS", "DRIVER-NOT-CONNECTED": ": its driver is not running",
	}[r]
	return fmt.Sprintf("upsd responds with %.40s%s", string(r), advice)
}

type session struct {
	conn  net.Conn
	lines *bufio.Reader
}

// maxResponses limits the bytes of all responses in a session.
const maxResponses = 64 << 10

// withSession runs f with a connection that is closed when ctx is done.
func withSession(ctx context.Context, address string, f func(session) error) error {
	return withConnection(ctx, address, func(s *session) error { return f(*s) })
}

// withConnection is withSession for a function that may replace the session's connection.
func withConnection(ctx context.Context, address string, f func(*session) error) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err == nil {
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		s := &session{conn, bufio.NewReader(io.LimitReader(conn, maxResponses))}
		if err = f(s); err == nil {
			_, _ = s.request("LOGOUT") // otherwise upsd logs a lost connection
		}
	}
	var failed *net.OpError
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("upsd at %s does not respond in time", address)
	case errors.As(err, &failed): // without the port of this side, which differs each time
		return fmt.Errorf("upsd at %s: %w", address, failed.Err)
	}
	return err
}

func (s session) request(line string) (string, error) {
	if _, err := io.WriteString(s.conn, line+"\n"); err != nil {
		return "", err
	}
	answer, err := s.lines.ReadString('\n')
	answer = strings.TrimSpace(answer)
	if strings.HasPrefix(answer, "ERR ") {
		return "", refusal(strings.Fields(answer)[1])
	}
	return answer, err
}

func (s session) get(ups, name string) (string, error) {
	answer, err := s.request("GET VAR " + ups + " " + name)
	value, is := strings.CutPrefix(answer, "VAR "+ups+" "+name+" ")
	if err == nil && !is {
		err = fmt.Errorf("the response %.40q is not that of upsd", answer)
	}
	return strings.Trim(value, `"`), err
}

// number returns -1 for a variable that the UPS does not have.
func (s session) number(ups, name string) (int, error) {
	text, err := s.get(ups, name)
	if errors.Is(err, refusal("VAR-NOT-SUPPORTED")) {
		return -1, nil
	}
	if err != nil {
		return -1, err
	}
	n, err := strconv.ParseFloat(text, 64)
	if err == nil && n >= 0 && n < 1e9 {
		return int(n), nil
	}
	return -1, nil
}

// parseStatus returns the flags of ups.status. During its own calibration a UPS runs on battery, and counts as on mains.
func parseStatus(status string) (Reading, error) {
	flags := strings.Fields(status)
	has := func(flag string) bool { return slices.Contains(flags, flag) }
	if !slices.ContainsFunc([]string{"OL", "OB", "BYPASS", "OFF", "FSD"}, has) {
		return Reading{}, fmt.Errorf("the UPS reports %.40q, which is neither on mains power nor on battery", status)
	}
	r := Reading{ForcedShutdown: has("FSD")}
	if has("CAL") {
		return r, nil
	}
	r.OnBattery = has("OB")
	r.Discharging = has("DISCHRG") && !r.OnBattery
	r.Low = has("LB") && (r.OnBattery || r.Discharging)
	r.Off = has("OFF") && !has("BYPASS")
	return r, nil
}

// Read returns the state of a UPS.
func Read(ctx context.Context, address, ups string) (r Reading, err error) {
	err = withSession(ctx, address, func(s session) error {
		status, err := s.get(ups, "ups.status")
		if err != nil {
			return err
		}
		if r, err = parseStatus(status); err != nil {
			return err
		}
		if r.Charge, err = s.number(ups, "battery.charge"); err != nil {
			return err
		}
		r.Runtime, err = s.number(ups, "battery.runtime")
		return err
	})
	return r, err
}

// CutAndReturn makes the UPS switch its outlets off after its delay, and on again when mains power returns.
func CutAndReturn(ctx context.Context, address, ups, user, password string) error {
	quoted := quote(password)
	return withLoginSession(ctx, address, func(s session) error {
		for _, line := range []string{"USERNAME " + user, "PASSWORD " + quoted, "INSTCMD " + ups + " shutdown.return"} {
			if _, err := s.request(line); err != nil {
				return err
			}
		}
		return nil
	})
}
