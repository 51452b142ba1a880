// Package ipmi controls one BMC over IPMI 2.0 LAN (RMCP+): it reads the chassis' power, switches it off or on, and
// reads the BMC's identity. pkg/cluster/fence decides what a reading proves.
package ipmi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
)

// The errors of a BMC. Each one says what to do.
var (
	ErrUnreachable = errors.New("no response in time: check the BMC's address, its power and the network to it")
	ErrPassword    = errors.New("login refused: check the BMC's user and password")
	ErrPrivilege   = errors.New("privilege too low: give the BMC user the privilege OPERATOR on the LAN channel")
	ErrCipher      = errors.New("cipher suite refused: set cipher_suite to one that the BMC allows (usually 3 or 17)")
	ErrParameter   = errors.New("BMC rejects a parameter of the login: check the BMC's user, update its firmware")
	ErrBusy        = errors.New("BMC has no free session or is busy: close other sessions or restart the BMC")
	ErrRefused     = errors.New("BMC refused the command: try it with ipmitool and check the BMC's log")
	ErrGUID        = errors.New("BMC reports no usable system GUID: leave guid empty for this node or update the BMC")
	ErrConfig      = errors.New("invalid BMC settings")
	ErrClosed      = errors.New("BMC handle is closed")
)

// Secret gives a password when it is needed. It never prints.
type Secret func() (string, error)

func (Secret) String() string   { return "(secret)" }
func (Secret) GoString() string { return "(secret)" }

// Format prevents every verb of fmt from printing the secret.
func (Secret) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte("(secret)")) }

// LogValue keeps a secret out of logs.
func (Secret) LogValue() slog.Value { return slog.StringValue("(secret)") }

// MarshalText keeps a secret out of JSON and the like.
func (Secret) MarshalText() ([]byte, error) { return []byte("(secret)"), nil }

// Password is the Secret of a password that is known already.
func Password(password string) Secret {
	return func() (string, error) { return password, nil }
}

// Config contains the settings for the connection to one BMC.
type Config struct {
	Address     string // host or host:port; the port is 623 if not given
	User        string // at most 16 bytes (IPMI 2.0 §13.20)
	Password    Secret // at most 20 bytes (IPMI 2.0 §22.30)
	Key         Secret // K_g (IPMI 2.0 §13.33), see ParseKey. Nil: the BMC has none
	CipherSuite int    // 3, 8 or 17: those that authenticate and encrypt (IPMI 2.0 table 22-20)

	// Limit is how long the BMC may be silent before a call fails. The default is DefaultLimit. A call that logs
	// in to a slow BMC takes longer, six times Limit at most.
	Limit time.Duration
	// Try is the first wait for a response, before the request is repeated. It grows for a BMC that responds more
	// slowly. The default is DefaultTry.
	Try time.Duration
}

// DefaultTry is the time until a datagram is repeated: most BMCs respond within half a second. DefaultLimit is
// longer than the slowest working BMCs need, which take 2 s for each response, and short enough that an operator
// does not think that keepone hangs.
const (
	DefaultTry   = time.Second
	DefaultLimit = 3 * time.Second
	defaultPort  = 623
)

// State is a chassis' power. Its zero value is the safe one.
type State uint8

// The states of power.
const (
	Unknown State = iota // not read
	On
	Off
)

func (s State) String() string {
	return [...]string{"unknown", "on", "off"}[s]
}

// Reading is a power state that a BMC has reported. It is at least as recent as At.
type Reading struct {
	State State
	At    boottime.Time // when it was asked for
	// Device names the device if one other than the BMC has responded, and states whether its identity is checked.
	Device string
	// SupplyOnly qualifies On: the BMC has not responded, and the machine's outlets are on. They are also on while the
	// machine is off.
	SupplyOnly bool
	// MayBeSuspended qualifies Off: the device reports a suspended machine in the same way.
	MayBeSuspended bool
}

// Report is the result of Check for a working BMC.
type Report struct {
	GUID  string // system GUID, empty if the BMC has none
	Power Reading
	// Degraded names which of several devices does not work.
	Degraded string
}

// New returns the handle of one BMC without talking to it. An error is ErrConfig and names the setting.
func New(cfg Config) (*BMC, error) {
	host, port, err := splitAddress(cfg.Address)
	if err != nil {
		return nil, err
	}
	switch {
	case len(cfg.User) > 16:
		return nil, fmt.Errorf("open BMC %s: %w: user is longer than 16 bytes", cfg.Address, ErrConfig)
	case cfg.Password == nil:
		return nil, fmt.Errorf("open BMC %s: %w: no password", cfg.Address, ErrConfig)
	case suites[cfg.CipherSuite].hash == nil:
		return nil, fmt.Errorf("open BMC %s: %w: cipher_suite %d does not both sign and encrypt, use 3 or 17",
			cfg.Address, ErrConfig, cfg.CipherSuite)
	}
	if cfg.Limit <= 0 {
		cfg.Limit = DefaultLimit
	}
	if cfg.Try <= 0 {
		cfg.Try = DefaultTry
	}
	b := &BMC{cfg: cfg, host: host, port: port, turn: make(chan struct{}, 1), pace: newPace(cfg.Try, cfg.Limit)}
	b.ctx, b.end = context.WithCancel(context.Background())
	return b, nil
}

func splitAddress(address string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		// Without a port the whole string is the host. An IPv6 address may have brackets.
		host, text = address, strconv.Itoa(defaultPort)
		if len(host) > 2 && host[0] == '[' && host[len(host)-1] == ']' {
			host = host[1 : len(host)-1]
		}
	}
	port, err = strconv.Atoi(text)
	isPort := err == nil && port >= 1 && port <= 65535
	if host == "" || !isPort {
		return "", 0, fmt.Errorf("open BMC %q: %w: address must be host or host:port", address, ErrConfig)
	}
	return host, port, nil
}

// Power reads the chassis' power (IPMI 2.0 §28.2).
func (b *BMC) Power(ctx context.Context) (Reading, error) {
	return call(ctx, b, "read power of", func(ctx context.Context, s *session) (Reading, error) {
		at := boottime.Now()
		state, err := s.power(ctx)
		return Reading{State: state, At: at}, err
	})
}

// Off sends a hard power-off (IPMI 2.0 §28.3). Success proves nothing about the power state: read Power. After an
// error the command may still have been executed.
func (b *BMC) Off(ctx context.Context) error { return b.order(ctx, "request power-off from", false) }

// On sends a power-on. Success proves nothing about the power state: read Power.
func (b *BMC) On(ctx context.Context) error { return b.order(ctx, "request power-on from", true) }

func (b *BMC) order(ctx context.Context, verb string, on bool) error {
	_, err := call(ctx, b, verb, func(ctx context.Context, s *session) (struct{}, error) {
		return struct{}{}, s.control(ctx, on)
	})
	return err
}

// Identity reads the system GUID (IPMI 2.0 §22.14): 32 hexadecimal digits in the order on the wire.
// SameGUID compares it with an operator's spelling. A BMC without one returns ErrGUID.
func (b *BMC) Identity(ctx context.Context) (string, error) {
	return call(ctx, b, "read GUID of", func(ctx context.Context, s *session) (string, error) { return s.identity(ctx) })
}

// SameGUID reports whether a GUID as Identity reads it is the one that an operator wrote down. Tools print
// the same sixteen bytes in three orders (RFC 4122, SMBIOS, IPMI §20.8), so each of them counts as the same.
// Nothing equals an empty, all-zero or malformed GUID.
func SameGUID(read, written string) bool {
	a, b := plainGUID(read), plainGUID(written)
	if a == "" || b == "" {
		return false
	}
	return a == b || smbiosOrder(a) == b || reversed(a) == b
}

// plainGUID returns 32 lower-case digits, or "" if s is not a GUID that identifies one machine.
func plainGUID(s string) string {
	s = strings.ToLower(strings.ReplaceAll(strings.TrimSpace(s), "-", ""))
	if len(s) != 32 || strings.Trim(s, "0123456789abcdef") != "" {
		return ""
	}
	if strings.Trim(s, "0") == "" || strings.Trim(s, "f") == "" {
		return "" // SMBIOS 3.2 §7.2.1: not present, or not set
	}
	return s
}

// smbiosOrder swaps the first three fields, which SMBIOS stores with the least significant byte first.
func smbiosOrder(s string) string {
	return reversed(s[:8]) + reversed(s[8:12]) + reversed(s[12:16]) + s[16:]
}

func reversed(s string) string {
	var out strings.Builder
	for i := len(s); i >= 2; i -= 2 {
		out.WriteString(s[i-2 : i])
	}
	return out.String()
}
