package ipmi

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Every status of IPMI 2.0 table 13-15.
func TestStatuses(t *testing.T) {
	for want, codes := range map[error][]status{
		ErrBusy:      {0x01, 0x02, 0x08, 0x0B},
		ErrCipher:    {0x03, 0x04, 0x05, 0x06, 0x07, 0x10, 0x11},
		ErrPrivilege: {0x09, 0x0A},
		ErrPassword:  {0x0C, 0x0D, 0x0E, 0x0F},
		ErrParameter: {0x12, 0x13},
	} {
		for _, code := range codes {
			if got := code.cause(); !errors.Is(got, want) {
				t.Errorf("%v means %v", code, got)
			}
		}
	}
}

// busyBMC is the other end of a session: it answers each question with the next completion code, then with the last one
// again and again.
type busyBMC struct {
	heard
	seal  seal
	ours  uint32
	codes []byte
	asked []byte // commands
}

func (b *busyBMC) Write(datagram []byte) (int, error) {
	question, err := b.seal.open(datagram, 1)
	if err != nil {
		return 0, err
	}
	b.asked = append(b.asked, question[5])
	answer := slices.Concat([]byte{question[3], question[1] + 4, 0, question[0]}, question[4:6], b.codes[:1], []byte{1, 0, 0, 0})
	if len(b.codes) > 1 {
		b.codes = b.codes[1:]
	}
	b.datagrams = append(b.datagrams, b.seal.close(b.ours, 1, answer))
	return len(datagram), nil
}

func busySession(t *testing.T, codes ...byte) (*session, *busyBMC) {
	t.Helper()
	s, err := newSeal(suites[3], []byte("key"))
	if err != nil {
		t.Fatal(err)
	}
	bmc := &busyBMC{seal: s, ours: 7, codes: codes}
	return &session{conn: bmc, pace: newPace(DefaultTry, DefaultLimit), ours: 7, theirs: 1, seal: s, fresh: true}, bmc
}

// Every completion code of IPMI 2.0 table 5-2 that a command of ours can get. A BMC that is busy is asked again.
func TestCompletionCodes(t *testing.T) {
	busy := []byte{0xC0, 0xC3, 0xCE, 0xCF, 0xD0, 0xD1, 0xD2}
	refused := []byte{0xC1, 0xC2, 0xC4, 0xC5, 0xC6, 0xC7, 0xC8, 0xC9, 0xCA, 0xCB, 0xCC, 0xCD, 0xD3, 0xD5, 0xD6, 0xFF}
	for _, row := range []struct {
		codes []byte
		want  error
	}{{busy, nil}, {refused, ErrRefused}, {[]byte{0xD4}, ErrPrivilege}} {
		for _, code := range row.codes {
			synctest.Test(t, func(t *testing.T) {
				s, _ := busySession(t, code, code, 0)
				state, err := s.power(t.Context())
				if !errors.Is(err, row.want) || row.want == nil && state != On {
					t.Errorf("%#x, twice: %s, %v", code, state, err)
				}
			})
		}
	}
}

// The last command of a login raises the privilege. A busy BMC's answer to it says nothing about
// the user.
func TestRaiseOfBusy(t *testing.T) {
	for code, want := range map[byte]error{0: nil, 0xC0: ErrBusy, 0xC3: ErrBusy, 0xCE: ErrBusy, 0x80: ErrPrivilege, 0x81: ErrPrivilege, 0xD4: ErrPrivilege, 0xC1: ErrRefused} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := busySession(t, code)
			ctx, cancel := s.pace.within(t.Context())
			defer cancel()
			began := time.Now()
			if err := s.raise(ctx); !errors.Is(err, want) || errors.Is(err, ErrPrivilege) != errors.Is(want, ErrPrivilege) {
				t.Errorf("%#x: %v", code, err)
			}
			if took := time.Since(began); took > DefaultLimit {
				t.Errorf("%#x: asked for %s", code, took)
			}
		})
	}
}

// A board that is always busy when asked for its GUID has sent it during the login.
func TestIdentityOfBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, bmc := busySession(t, 0xCE)
		s.system = [16]byte{1}
		began := time.Now()
		for range 2 {
			if guid, err := s.identity(t.Context()); err != nil || !SameGUID(guid, "01000000000000000000000000000000") {
				t.Errorf("%s, %v", guid, err)
			}
		}
		if took := time.Since(began); took > 200*time.Millisecond || len(bmc.asked) != identityTries {
			t.Errorf("asked %d times in %s", len(bmc.asked), took)
		}
	})
}
