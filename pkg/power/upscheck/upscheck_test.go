package upscheck

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
)

var (
	left     = core.UPSSpec{Name: "left", Address: "nut:3493", User: "keepone", Password: "sealed:1"}
	right    = core.UPSSpec{Name: "right", Address: "nut:3493", User: "keepone", Password: "sealed:1"}
	stranger = netip.MustParseAddr("10.0.0.7")
)

// site is the node a of a cluster, with a fake upsd. Its loops run in a bubble of synctest.
type site struct {
	t       *testing.T
	cluster *requeststest.Led
	checker *Checker

	outletsOff []string // for the next commit

	mu          sync.Mutex
	found       nut.Inspection
	inspectErr  error
	hangs       bool
	loginErr    error
	inspections int
	logins      int
	attempts    int      // to stay logged in
	held        []string // names of UPSes
	log         strings.Builder
}

func run(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, cluster: requeststest.NewLed(t, core.Level), found: nut.Inspection{
			Flags: []string{"OL"}, Charge: 100, Runtime: 600, ShutdownDelay: 120, Commands: []string{"shutdown.return"},
			Local: netip.MustParseAddr("10.0.0.1"), Remote: netip.MustParseAddr("10.0.0.250"),
		}}
		ctx, cancel := context.WithCancel(t.Context())
		var loops sync.WaitGroup
		defer loops.Wait()
		defer cancel()
		server := &requests.Server{
			Node: "a", Cluster: s.cluster, Log: slog.New(slog.NewTextHandler(s, nil)),
			Token: func() string { return fmt.Sprint(s.cluster.Tokens.Add(1)) },
			Go:    func(f func(context.Context)) { loops.Go(func() { f(ctx) }) },
		}
		server.Call = requeststest.CallItself(server.ServeHolder)
		s.checker = &Checker{Server: server, Upsd: s, RunsUpsmon: func() bool { return false }}
		s.checker.Handle()
		loops.Go(func() { s.checker.Run(ctx) })
		loops.Go(func() { s.checker.HoldLogins(ctx) })
		s.configure(left)
		test(s)
	})
}

func (s *site) with(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) Write(line []byte) (int, error) {
	s.with(func() { s.log.Write(line) })
	return len(line), nil
}

func (s *site) Inspect(ctx context.Context, _ core.UPSSpec) (nut.Inspection, error) {
	s.mu.Lock()
	found, err, hangs := s.found, s.inspectErr, s.hangs
	found.Clients = slices.Clone(found.Clients)
	s.inspections++
	s.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return nut.Inspection{}, ctx.Err()
	}
	return found, err
}

func (s *site) CheckLogin(context.Context, core.UPSSpec) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logins++
	return s.loginErr
}

func (s *site) StayLoggedIn(ctx context.Context, ups core.UPSSpec) (err error) {
	s.with(func() {
		s.attempts++
		err = s.loginErr
	})
	if err != nil {
		return err
	}
	s.with(func() { s.held = append(s.held, ups.Name) })
	<-ctx.Done()
	s.with(func() { s.held = slices.DeleteFunc(s.held, func(name string) bool { return name == ups.Name }) })
	return nil
}

func (s *site) configure(upses ...core.UPSSpec) {
	var power *core.PowerSpec
	if len(upses) > 0 {
		power = &core.PowerSpec{UPSes: upses, LowBelow: 25, StartAbove: 50}
	}
	s.cluster.Lock()
	s.cluster.Has.Spec.Power = power
	s.cluster.Unlock()
	s.cluster.Apply(core.AddEvent{EventKind: core.EventVolume, Reason: "wakes the watchers"})
	synctest.Wait()
}

// commit commits the row of the power plan. The UPSes are on battery.
func (s *site) commit(order *plan.Shutdown, upses ...core.UPSSpec) {
	power := plan.Power{Order: order, OutletsOff: s.outletsOff, UPSes: map[string]plan.Source{}}
	for _, ups := range upses {
		power.UPSes[plan.UPSName(ups)] = plan.Source{State: plan.Battery}
	}
	state := s.cluster.State()
	command, err := plan.PowerTable.Put(&state, plan.Key, power)
	if err != nil {
		s.t.Fatal(err)
	}
	s.cluster.Apply(command)
	synctest.Wait()
}

// after changes upsd, lets time pass, and returns what the node reports about the left UPS.
func (s *site) after(d time.Duration, change func()) plan.UPSFacts {
	s.with(change)
	time.Sleep(d)
	synctest.Wait()
	var own api.Own
	s.checker.AddOwn(&own)
	return plan.OwnUPSCheck.Of(own.Extra).UPSes[plan.UPSName(left)]
}

func (s *site) want(what string, got *int, want int) {
	s.t.Helper()
	s.with(func() {
		if *got != want {
			s.t.Errorf("%s: %d, expected %d", what, *got, want)
		}
	})
}

func (s *site) wantHeld(when, want string) {
	s.t.Helper()
	s.with(func() {
		if got := strings.Join(slices.Sorted(slices.Values(s.held)), " "); got != want {
			s.t.Errorf("%s: logged in at %q, expected %q", when, got, want)
		}
	})
}

func nothing() {}

func TestChecksAreRareAndCommitNothing(t *testing.T) {
	run(t, func(s *site) {
		s.commit(nil)
		before := s.cluster.State().Now
		s.after(24*time.Hour-time.Second, nothing)
		s.want("inspections in a day", &s.inspections, 24*60)
		s.want("logins in a day", &s.logins, 4)
		if s.cluster.State().Now != before {
			s.t.Error("a check has committed something")
		}
	})
}

func TestFlags(t *testing.T) {
	for status, want := range map[string]plan.UPSFacts{
		"OL":         {OnMains: true},
		"OB":         {},
		"OL CAL":     {},
		"OL DISCHRG": {},
		"OL CHRG LB": {OnMains: true, Charging: true, LowFlag: true},
		"OFF BYPASS": {},
		"OFF":        {OutletsOff: true},
		"FSD OL RB":  {OnMains: true, ForcedShutdown: true, ReplaceBattery: true},
	} {
		got := factsOf(nut.Inspection{Flags: strings.Fields(status), Remote: stranger})
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: %+v", status, got)
		}
	}
	if !factsOf(nut.Inspection{Local: stranger, Remote: stranger}).IsLocal {
		t.Error("upsd on the node is not noticed")
	}
}

func TestAChangedAccountIsCheckedAtOnce(t *testing.T) {
	run(t, func(s *site) {
		s.with(func() { s.loginErr = nut.ErrLoginRefused })
		changed := left
		changed.Password = "sealed:2"
		s.configure(changed)
		if f := s.after(4*time.Minute, func() { s.loginErr = nil }); !f.LoginRefused || f.LoginProblem == "" {
			s.t.Errorf("the refusal is not kept until the next login: %+v", f)
		}
		if f := s.after(time.Minute, nothing); f.LoginRefused || f.LoginProblem != "" {
			s.t.Errorf("upsd.users is corrected: %+v", f)
		}
		changed.User = "other"
		s.configure(changed)
		s.want("logins", &s.logins, 4)
		changed.User = ""
		s.configure(changed)
		s.want("logins after the user was removed", &s.logins, 4)

		s.configure()
		var own api.Own
		s.checker.AddOwn(&own)
		if len(own.Extra) > 0 {
			s.t.Errorf("without [power] the node reports %+v", own.Extra)
		}
	})
}

func TestAnUnreachableUpsd(t *testing.T) {
	run(t, func(s *site) {
		s.after(time.Minute, func() { s.inspectErr = errors.New("reset") })
		if f := s.after(confirmDelay, func() { s.inspectErr = nil }); f.Problem != "" {
			s.t.Errorf("a single failure is reported: %+v", f)
		}
		if f := s.after(time.Minute+10*time.Second, func() { s.hangs = true }); f.Problem == "" || f.Source != s.found.Local {
			s.t.Errorf("upsd hangs: %+v", f)
		}
		if f := s.after(retryInterval, func() { s.hangs = false }); f.Problem != "" {
			s.t.Errorf("upsd is back: %+v", f)
		}
		s.want("logins, with one after the return of upsd", &s.logins, 2)
	})
}

func TestOnlyABatteryThatDoesNotChargeIsWeak(t *testing.T) {
	run(t, func(s *site) {
		for _, step := range []struct {
			charge int
			want   time.Duration
		}{{100, 0}, {10, 59 * time.Minute}, {11, 59 * time.Minute}, {10, 119 * time.Minute}, {11, 179 * time.Minute}, {50, 0}, {5, 59 * time.Minute}} {
			if f := s.after(time.Hour, func() { s.found.Charge = step.charge }); f.WeakFor != step.want {
				s.t.Errorf("after an hour at %d%%: weak for %s, expected %s", step.charge, f.WeakFor, step.want)
			}
		}
	})
}

func TestOnlyLastingLoginsOnMainsAreClients(t *testing.T) {
	run(t, func(s *site) {
		other := netip.MustParseAddr("10.0.0.8")
		s.after(time.Minute, func() { s.found.Clients = []netip.Addr{other} })
		if f := s.after(confirmDelay, func() { s.found.Clients = []netip.Addr{stranger} }); len(f.Clients) > 0 {
			s.t.Errorf("the checks of two other nodes: %v", f.Clients)
		}
		want := []netip.Addr{stranger}
		if f := s.after(2*time.Minute, nothing); !slices.Equal(f.Clients, want) {
			s.t.Errorf("a lasting login: %v", f.Clients)
		}
		s.commit(nil, left)
		if f := s.after(2*time.Minute, func() { s.found.Clients = []netip.Addr{stranger, other} }); !slices.Equal(f.Clients, want) {
			s.t.Errorf("on battery: %v", f.Clients)
		}
		s.commit(&plan.Shutdown{Step: plan.StepHold})
		if f := s.after(2*time.Minute, nothing); !slices.Equal(f.Clients, want) {
			s.t.Errorf("during an orderly stop: %v", f.Clients)
		}
	})
}

func TestANodeIsLoggedInWhileItDependsOnBatteries(t *testing.T) {
	run(t, func(s *site) {
		s.wantHeld("on mains", "")
		s.commit(nil, left)
		s.wantHeld("on battery", "left")
		s.commit(&plan.Shutdown{Step: plan.StepHold}, left)
		s.commit(&plan.Shutdown{Step: plan.StepOff})
		s.wantHeld("the mains return in the last step", "left")
		s.want("logins, without a gap", &s.attempts, 1)
		s.commit(&plan.Shutdown{Step: plan.StepServices})
		s.wantHeld("the cluster starts", "")

		s.configure(left, right)
		s.commit(nil, left)
		s.wantHeld("the second UPS has mains", "")
		s.outletsOff = []string{plan.UPSName(right)}
		s.commit(nil, left)
		s.wantHeld("the outlets of the second UPS are off", "left")
		s.outletsOff = nil
		s.commit(nil, left, right)
		s.wantHeld("both are on battery", "left right")

		elsewhere, anonymous := right, right
		elsewhere.Nodes = []core.NodeName{"b"}
		anonymous.User = ""
		s.configure(left, anonymous)
		s.wantHeld("the second UPS has no user", "left")
		s.configure(left, elsewhere)
		s.commit(nil, left)
		s.wantHeld("the UPS with mains feeds another node", "left")
		s.configure()
		s.wantHeld("[power] is removed", "")
		if log := s.log.String(); strings.Contains(log, "WARN") {
			s.t.Errorf("a logout is no failure:\n%s", log)
		}
	})
}

func TestAFailedLoginIsRepeatedAndLoggedOnce(t *testing.T) {
	run(t, func(s *site) {
		s.with(func() { s.loginErr = errors.New("connection refused") })
		s.commit(nil, left)
		s.after(10*reloginInterval, nothing)
		s.want("attempts", &s.attempts, 11)
		s.after(reloginInterval, func() { s.loginErr = nil })
		s.wantHeld("upsd is back", "left")
		if log := s.log.String(); strings.Count(log, "connection refused") != 1 {
			s.t.Errorf("the log:\n%s", log)
		}
	})
}

func TestDoctor(t *testing.T) {
	run(t, func(s *site) {
		expect := func(when string, want ...string) {
			s.t.Helper()
			lines := s.checker.Doctor(s.t.Context())
			matches := slices.EqualFunc(lines, want, func(line api.Check, prefix string) bool {
				if line.Note {
					line.Text = "note: " + line.Text
				}
				return strings.HasPrefix(fmt.Sprintf("%t %s %s", line.OK, line.Node, line.Text), prefix)
			})
			if !matches {
				s.t.Errorf("%s: got %+v, expected %q", when, lines, want)
			}
		}
		expect("fit", "true  left@nut:3493 is ready")
		s.with(func() {
			s.loginErr = nut.ErrLoginRefused
			s.found.Commands = nil
		})
		expect("unfit since a moment", "false  the UPS left@nut:3493 refuses the user keepone", "true  note: the UPS left@nut:3493 does not support the command")

		s.checker.Call = func(context.Context, core.NodeName, string, any, any) error { return errors.New("no route") }
		s.cluster.Lock()
		s.cluster.Has.Nodes = map[core.NodeName]core.Node{"b": {State: core.NodeOnline}, "c": {State: core.NodeDown}}
		s.cluster.Unlock()
		expect("no response", "false b the node has not checked")

		s.checker.Call = func(_ context.Context, _ core.NodeName, _ string, _, response any) error {
			*response.(*requests.HolderAnswer) = requests.HolderAnswer{Ended: true, Result: []byte("null")}
			return nil
		}
		expect("the node does not have [power] yet")
		s.configure()
		expect("without [power]")
	})
}

func TestRunsUpsmon(t *testing.T) {
	proc := fstest.MapFS{"1/comm": {Data: []byte("systemd\n")}, "20/comm": {Data: []byte("upsd\n")}}
	if RunsUpsmon(proc) {
		t.Error("upsd is taken for upsmon")
	}
	proc["21/comm"] = &fstest.MapFile{Data: []byte("upsmon\n")}
	if !RunsUpsmon(proc) {
		t.Error("upsmon is not found")
	}
}

func TestAPasswordThatCannotBeUnsealedIsNotSent(t *testing.T) {
	failure := errors.New("wrong key")
	network := Network{Unseal: func(string) (string, error) { return "", failure }}
	for _, err := range []error{network.CheckLogin(t.Context(), core.UPSSpec{}), network.StayLoggedIn(t.Context(), core.UPSSpec{})} {
		if !errors.Is(err, failure) {
			t.Errorf("got %v", err)
		}
	}
}
