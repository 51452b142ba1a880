package fence_test

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/storage"
)

const (
	ourGUID   = "a123456789abcdefa123456789abcd01"
	otherGUID = "a123456789abcdefa123456789abcd02"
)

// fakes guards all fakes: they are copied about as values.
var fakes sync.Mutex

// machine is a fake BMC with the machine behind it.
type machine struct {
	guid   string
	off    bool
	slow   time.Duration // each call takes this long
	login  time.Duration // the first one takes so much longer
	lag    time.Duration // from an order to its effect
	lies   bool          // takes orders, does nothing
	flaps  time.Duration // power changes at this interval
	frozen bool          // repeats one old reading
	dead   bool
	fails  error // every call
	noOff  error // only for the order
	noGUID error
	vague  bool // from the second reading on neither on nor off
	hides  int  // so many times its identity can't be read

	orders  []time.Time // of power-off
	started int         // orders of power on
	reads   int
	begun   time.Time
}

// call takes as long as the BMC does.
func (m *machine) call(ctx context.Context) error {
	fakes.Lock()
	dead, slow, fails := m.dead, m.slow, m.fails
	if m.begun.IsZero() {
		m.begun = time.Now()
		slow += m.login
	}
	fakes.Unlock()
	if dead {
		slow = 3 * time.Second
		fails = ipmi.ErrUnreachable
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(slow):
		return fails
	}
}

// isOff returns the machine's real state.
func (m *machine) isOff() bool {
	return m.off || len(m.orders) > 0 && !m.lies && time.Since(m.orders[0]) >= m.lag
}

func (m *machine) Power(ctx context.Context) (ipmi.Reading, error) {
	at := time.Now()
	if err := m.call(ctx); err != nil {
		return ipmi.Reading{}, err
	}
	fakes.Lock()
	defer fakes.Unlock()
	m.reads++
	off := m.isOff()
	if m.flaps > 0 && (time.Since(m.begun)/m.flaps)%2 == 1 {
		off = !off
	}
	if m.frozen {
		at = m.begun
	}
	reading := ipmi.Reading{State: ipmi.On, At: boottime.Time(at.UnixNano())}
	if off {
		reading.State = ipmi.Off
	}
	if m.vague && m.reads > 1 {
		reading.State = ipmi.Unknown
	}
	return reading, nil
}

func (m *machine) Off(ctx context.Context) error {
	if err := m.call(ctx); err != nil {
		return err
	}
	fakes.Lock()
	defer fakes.Unlock()
	if m.noOff != nil {
		return m.noOff
	}
	m.orders = append(m.orders, time.Now())
	return nil
}

func (m *machine) On(ctx context.Context) error {
	if err := m.call(ctx); err != nil {
		return err
	}
	fakes.Lock()
	defer fakes.Unlock()
	m.started++
	m.off, m.orders = m.lies, nil
	return nil
}

func (m *machine) Identity(ctx context.Context) (string, error) {
	if err := m.call(ctx); err != nil {
		return "", err
	}
	fakes.Lock()
	defer fakes.Unlock()
	if m.hides > 0 {
		m.hides--
		return "", ipmi.ErrUnreachable
	}
	return m.guid, m.noGUID
}

func (m *machine) Check(ctx context.Context) (ipmi.Report, error) {
	guid, err := m.Identity(ctx)
	if err != nil {
		return ipmi.Report{}, err
	}
	power, err := m.Power(ctx)
	return ipmi.Report{GUID: guid, Power: power}, err
}

func (m *machine) Close() error { return nil }

// fakeStorage is a fake that answers after took with the result of say for this call.
type fakeStorage struct {
	took time.Duration
	say  func(call int) (storage.CutOffDid, error)

	calls int
	began []time.Time
}

func (s *fakeStorage) CutOff(ctx context.Context, _ storage.CutOff) (storage.CutOffDid, error) {
	fakes.Lock()
	s.calls++
	call := s.calls
	s.began = append(s.began, time.Now())
	fakes.Unlock()
	select {
	case <-ctx.Done():
		return storage.CutOffDid{}, ctx.Err()
	case <-time.After(s.took):
		return s.say(call)
	}
}

func cuts(int) (storage.CutOffDid, error) {
	return storage.CutOffDid{Blocklisted: []string{"10.0.0.1:0/7"}, OSDMapEpoch: 12}, nil
}

func fails(code fault.Code) func(int) (storage.CutOffDid, error) {
	return func(int) (storage.CutOffDid, error) {
		return storage.CutOffDid{}, &fault.Failure{Code: code, Message: string(code)}
	}
}

func leavesWatchers(int) (storage.CutOffDid, error) {
	return storage.CutOffDid{Watchers: []string{"10.0.0.1:0/8"}}, nil
}
