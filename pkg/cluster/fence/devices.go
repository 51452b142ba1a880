package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// Open is OpenPinned for a machine that is not in the cluster document yet. The handle pins the first certificates that
// it sees.
func Open(spec core.BMCSpec, unseal func(string) (string, error)) (Handle, error) {
	return OpenPinned(spec, unseal, &fenceagent.Pins{})
}

// OpenPinned returns a handle for a machine's BMC and fence devices, without contacting them. unseal decrypts a
// sealed secret.
func OpenPinned(spec core.BMCSpec, unseal func(string) (string, error), pins *fenceagent.Pins) (Handle, error) {
	c := newChain(spec.GUID, boottime.Now)
	if spec.Address != "" {
		cfg := ipmi.Config{
			Address: spec.Address, User: spec.User, CipherSuite: spec.CipherSuite,
			Password: func() (string, error) { return unseal(spec.Password) },
		}
		if spec.Key != "" {
			cfg.Key = func() (string, error) { return unseal(spec.Key) }
		}
		bmc, err := ipmi.New(cfg)
		if err != nil {
			return nil, err
		}
		if len(spec.Devices) == 0 {
			return bmc, nil
		}
		c.levels = []*deviceLevel{{devices: []Device{bmcDevice{bmc}}, identity: bmc.Identity, session: bmc.BeginCheck}}
		c.close = bmc.Close
	}
	option := func(value string) (string, error) {
		if !strings.HasPrefix(value, "sealed:") {
			return value, nil
		}
		return unseal(value)
	}
	for i, d := range spec.Devices { // they are sorted by level
		if i == 0 || d.Level != spec.Devices[i-1].Level {
			c.levels = append(c.levels, &deviceLevel{outlets: true})
		}
		agent, last := fenceagent.New(d, option, pins), c.levels[len(c.levels)-1]
		last.devices = append(last.devices, agent)
		last.outlets = last.outlets && d.IsOutlet()
		if i == spec.IdentifiedDevice() {
			last.identity = agent.Identity
		}
	}
	return c, nil
}

// Level is a fencing level: the devices that must all be off for a machine to be off.
type Level struct {
	Devices  []Device
	Identity func(context.Context) (string, error) // nil: they can't report the system GUID
	Outlets  bool                                  // all of them switch only the machine's supply
}

// OpenLevels returns a handle for devices that the caller provides, such as those of the simulator. guid is that of
// the cluster document, and now is the clock of the readings.
func OpenLevels(guid string, now func() boottime.Time, levels ...Level) Handle {
	c := newChain(guid, now)
	for _, level := range levels {
		c.levels = append(c.levels, &deviceLevel{devices: level.Devices, identity: level.Identity, outlets: level.Outlets})
	}
	return c
}

// Device is a BMC, an outlet or a hypervisor.
type Device interface {
	fmt.Stringer
	IsOn(context.Context) (bool, error)
	Switch(ctx context.Context, on bool) error
}

type bmcDevice struct{ *ipmi.BMC }

func (bmcDevice) String() string { return "BMC" }

func (b bmcDevice) IsOn(ctx context.Context) (bool, error) {
	reading, err := b.Power(ctx)
	return reading.State != ipmi.Off, err
}

func (b bmcDevice) Switch(ctx context.Context, on bool) error {
	if on {
		return b.On(ctx)
	}
	return b.Off(ctx)
}

// deviceLevel is the state of one fencing level. The machine is off if all devices of the level are.
type deviceLevel struct {
	devices  []Device
	identity func(context.Context) (string, error) // nil: the devices can't report the system GUID
	outlets  bool                                  // all of them switch only the machine's supply
	unproven bool                                  // its newest identity was missing or another one, so it is not used (I3)
	wasOff   bool                                  // it has reported off since an earlier level last responded
	cameOn   time.Time                             // when it first reported on after that; zero: it has not
	failed   time.Time                             // when it last did not respond
	ordered  time.Time                             // when it took the first order of the present power-off

	lockout lockout
	session func(context.Context) (_ context.Context, end func()) // for one check; nil: the devices keep none open
}

const (
	// skipAfterFailure is how long a level is skipped after a failure, so that a dead device does not delay each reading.
	skipAfterFailure = 30 * time.Second
	// escalateAfter is how long a level may report on after its order, before the next one is used.
	escalateAfter = 5 * time.Second
	// powerOffLifetime is how long power-off commands count as parts of the same fence. It is longer than the gap between attempts.
	powerOffLifetime = time.Minute
	// powerOnEvidenceTime is how long outlets that came on count as evidence that their machine is on. It covers two regular
	// checks, which record the evidence. Later the machine may have failed with its outlets on.
	powerOnEvidenceTime = 2 * time.Minute
)

// chain is a Handle for several levels. The first level that responds decides, because an outlet is still on when the
// BMC has switched the machine off, and a BMC does not respond when its outlet is off.
type chain struct {
	turn   chan struct{} // has one token, so one call runs at a time. Its holder owns the fields
	now    func() boottime.Time
	levels []*deviceLevel
	guid   string // of the cluster document, or else the newest one that was read
	pinned bool   // it is of the cluster document
	close  func() error
}

func newChain(guid string, now func() boottime.Time) *chain {
	c := &chain{turn: make(chan struct{}, 1), now: now, guid: guid, pinned: guid != ""}
	c.turn <- struct{}{}
	return c
}

// take waits for exclusive use of the devices, and returns the function that releases them.
func (c *chain) take(ctx context.Context) (release func(), err error) {
	if _, _, err := clock.Receive(ctx, c.turn); err != nil {
		return nil, fmt.Errorf("another call to the fence devices has not finished: %w", err)
	}
	return func() { c.turn <- struct{}{} }, nil
}

// usable returns the levels in order, without those that have just failed. If all have, it returns all.
func (c *chain) usable(now time.Time) []*deviceLevel {
	proven := slices.DeleteFunc(slices.Clone(c.levels), func(s *deviceLevel) bool { return s.unproven })
	rested := slices.DeleteFunc(slices.Clone(proven), func(s *deviceLevel) bool { return now.Sub(s.failed) < skipAfterFailure })
	if len(rested) > 0 {
		return rested
	}
	return proven
}

// each calls all devices of a level at the same time.
func (s *deviceLevel) each(ctx context.Context, call func(context.Context, Device) error) error {
	err := s.lockout.try(ctx, func() error {
		errs := make([]error, len(s.devices))
		var calls clock.Group
		for i, d := range s.devices {
			calls.Go(ctx, func(ctx context.Context) { errs[i] = call(ctx, d) })
		}
		calls.Wait()
		if refused := slices.IndexFunc(errs, isLoginRefused); refused >= 0 {
			return errs[refused]
		}
		return oneLine(errs)
	})
	err = oneLine([]error{err})
	s.failed = time.Time{}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		s.failed = clock.Now(ctx)
	}
	return err
}

// oneLine joins the messages of errors without wrapping them. A permanent error of one device must not stop the attempts
// with the other devices.
func oneLine(errs []error) error {
	var texts []string
	for _, err := range errs {
		if err != nil {
			texts = append(texts, err.Error())
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return errors.New(strings.Join(texts, "; "))
}

// read returns the state of a level, and the names of its devices that are off.
func (s *deviceLevel) read(ctx context.Context, at boottime.Time, checked bool) (reading ipmi.Reading, off []string, err error) {
	var mu sync.Mutex
	reading = ipmi.Reading{State: ipmi.On, At: at}
	err = s.each(ctx, func(ctx context.Context, d Device) error {
		on, err := d.IsOn(ctx)
		mu.Lock()
		defer mu.Unlock()
		if err == nil && !on {
			off = append(off, d.String())
		}
		return err
	})
	slices.Sort(off)
	if len(off) == len(s.devices) {
		reading.State, reading.Device = ipmi.Off, strings.Join(off, " and ")+" (identity not checked)"
		reading.MayBeSuspended = slices.ContainsFunc(s.agents(), agentDevice.MayBeSuspended)
		if checked && s.identity != nil {
			reading.Device = strings.Join(off, " and ") + " (its GUID matches)"
		}
	}
	return reading, off, err
}

// read returns the state of a level. A later level of outlets that reports on shows that the machine was switched on only
// if it has just been off: outlets stay on when the BMC switches the machine off.
func (c *chain) read(ctx context.Context, s *deviceLevel, checked bool) (reading ipmi.Reading, off []string, err error) {
	reading, off, err = s.read(ctx, c.now(), checked)
	if err != nil {
		return reading, off, err
	}
	at := slices.Index(c.levels, s)
	for _, later := range c.levels[at+1:] {
		later.wasOff = false
	}
	switch {
	case reading.State == ipmi.Off:
		s.wasOff, s.cameOn = true, time.Time{}
	case s.cameOn.IsZero():
		s.cameOn = clock.Now(ctx)
	case clock.Since(ctx, s.cameOn) > powerOnEvidenceTime:
		s.wasOff = false
	}
	reading.SupplyOnly = reading.State == ipmi.On && at > 0 && s.outlets && !s.wasOff
	return reading, off, nil
}

var errNoLevel = errors.New("no fence device has shown that it belongs to this machine")

// Power implements BMC.
func (c *chain) Power(ctx context.Context) (ipmi.Reading, error) {
	release, err := c.take(ctx)
	if err != nil {
		return ipmi.Reading{}, err
	}
	defer release()
	var errs []error
	for _, s := range c.usable(clock.Now(ctx)) {
		reading, _, err := c.read(ctx, s, c.guid != "")
		if err == nil {
			return reading, nil
		}
		errs = append(errs, err)
	}
	return ipmi.Reading{}, cmp.Or(oneLine(errs), errNoLevel)
}

// Off implements BMC. It goes on to the next level if one refuses the order, or has had no effect.
func (c *chain) Off(ctx context.Context) error {
	release, err := c.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	var errs []error
	levels := c.usable(clock.Now(ctx))
	for i, s := range levels {
		age := clock.Since(ctx, s.ordered)
		if age >= escalateAfter && age < powerOffLifetime && i < len(levels)-1 {
			continue
		}
		if err := s.each(ctx, func(ctx context.Context, d Device) error { return d.Switch(ctx, false) }); err != nil {
			errs = append(errs, err)
			continue
		}
		if age >= powerOffLifetime {
			s.ordered = clock.Now(ctx)
		}
		return nil
	}
	return cmp.Or(oneLine(errs), errNoLevel)
}

// On implements Starter. Outlets come before the BMC that they feed.
func (c *chain) On(ctx context.Context) error {
	release, err := c.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	var errs []error
	levels := c.usable(clock.Now(ctx))
	for _, s := range slices.Backward(levels) {
		s.ordered = time.Time{}
		if err := s.each(ctx, func(ctx context.Context, d Device) error { return d.Switch(ctx, true) }); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) < len(levels) {
		return nil
	}
	return cmp.Or(oneLine(errs), errNoLevel)
}

// Identity implements BMC. If the level that reports the identity does not respond, that level is not used. The other
// levels still are, because they can't report an identity in any case.
func (c *chain) Identity(ctx context.Context) (string, error) {
	release, err := c.take(ctx)
	if err != nil {
		return "", err
	}
	defer release()
	at := slices.IndexFunc(c.levels, func(s *deviceLevel) bool { return s.identity != nil })
	if at < 0 {
		return "", ipmi.ErrGUID
	}
	alone := len(c.levels) == 1 || c.guid == ""
	if s := c.levels[at]; !alone && s.unproven && clock.Since(ctx, s.failed) < skipAfterFailure {
		return c.guid, nil
	}
	guid, err := c.identify(ctx, c.levels[at])
	if err != nil && !alone {
		return c.guid, nil
	}
	return guid, err
}

// identify reads the identity of a level, and decides whether the level may be used.
func (c *chain) identify(ctx context.Context, s *deviceLevel) (string, error) {
	guid, err := tryFor(ctx, &s.lockout, s.identity)
	if errors.Is(err, ipmi.ErrGUID) {
		guid, err = "", nil
	}
	s.unproven = c.guid != "" && (err != nil || !ipmi.SameGUID(guid, c.guid))
	if err != nil {
		s.failed = clock.Now(ctx)
	} else if !c.pinned {
		c.guid = guid // the Reader compares it with what it has learned
	}
	return guid, err
}

// Check implements Handle. It reads every device, and succeeds if one level works. It reports off if any level
// does: for a node that runs, that is the wrong device.
func (c *chain) Check(ctx context.Context) (ipmi.Report, error) {
	release, err := c.take(ctx)
	if err != nil {
		return ipmi.Report{}, err
	}
	defer release()
	report := ipmi.Report{GUID: c.guid}
	var faults []error
	for _, s := range c.levels {
		ctx, endSession := s.beginCheck(ctx)
		if s.identity != nil {
			guid, err := c.identify(ctx, s)
			if err != nil {
				endSession()
				faults = append(faults, err)
				continue
			}
			report.GUID = guid
		}
		reading, off, err := c.read(ctx, s, false)
		endSession()
		if err == nil {
			s.prepare(ctx)
		}
		if err == nil && (report.Power.State == ipmi.Unknown || reading.State == ipmi.Off) {
			report.Power = reading
		}
		if err == nil && reading.State == ipmi.On && len(off) > 0 {
			err = fmt.Errorf("%s is off", strings.Join(off, " and "))
		}
		faults = append(faults, err)
	}
	fault := oneLine(faults)
	if report.Power.State == ipmi.Unknown {
		return ipmi.Report{}, fault
	}
	if fault != nil {
		report.Degraded = fault.Error()
	}
	return report, nil
}

// beginCheck returns the context for a check of the level, and a function that frees the BMC's session for other nodes.
func (s *deviceLevel) beginCheck(ctx context.Context) (_ context.Context, end func()) {
	if s.session == nil {
		return ctx, func() {}
	}
	return s.session(ctx)
}

// Close implements Handle.
func (c *chain) Close() error {
	if c.close == nil {
		return nil
	}
	return c.close()
}
