package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// watchedFrontEnd is a running front-end with the address 10.0.0.50.
type watchedFrontEnd struct {
	state   core.State
	conf    string
	isStuck bool
	watcher databaseWatcher
}

func newWatchedFrontEnd() *watchedFrontEnd {
	f := &watchedFrontEnd{state: core.State{
		Level: core.LevelSafeDefaults,
		Spec: core.Spec{Services: []core.ServiceSpec{
			{Name: "one", Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.50/24")}}},
		}},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n1", Epoch: 1, Run: 1}}},
	}}
	f.watcher = databaseWatcher{
		self: "n1", log: slog.New(slog.DiscardHandler),
		state:     func() core.State { return f.state },
		noteOned:  func(core.ServiceName, netip.AddrPort) {},
		container: func(core.ServiceName, core.Grant) oned.RunInFrontEnd { return f.run },
		commit: func(_ context.Context, c core.Command) (err error) {
			f.state, err = core.Apply(f.state, core.Entry{Command: c})
			return err
		},
	}
	return f
}

func (f *watchedFrontEnd) run(_ context.Context, argv []string) (int, string, error) {
	if f.isStuck {
		return 0, "", errors.New("timeout")
	}
	if argv[0] != "getent" {
		return 0, f.conf, nil
	}
	address, isKnown := map[string]string{"db1": "10.0.0.9", "front": "127.0.1.1"}[argv[len(argv)-1]]
	if !isKnown {
		return 2, "", nil
	}
	return 0, address + "  STREAM name\n" + address + "  DGRAM\n", nil
}

// database returns the outside database that is on record after the next reading.
func (f *watchedFrontEnd) database(ctx context.Context) string {
	time.Sleep(withoutOnedEvery)
	f.watcher.pass(ctx)
	return f.state.OutsideWrites("one").Database
}

func mysqlOn(server string) string {
	return `DB = [ BACKEND = "mysql", PASSWD = "a#]b", SERVER = ` + server + " ]\n"
}

func TestOutsideDatabaseIsFound(t *testing.T) {
	for conf, want := range map[string]string{
		"": "",
		`DB = [ BACKEND = "sqlite", SERVER = "db1" ]`: "",
		mysqlOn(`"localhost"`):                        "",
		mysqlOn(`"10.0.0.50"`):                        "",
		mysqlOn(`"front"`):                            "",
		mysqlOn(`"10.0.0.9"`):                         "10.0.0.9",
		mysqlOn(`db1`):                                "db1",
		mysqlOn(`"unknown"`):                          "unknown",
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newWatchedFrontEnd()
			f.conf = conf
			if got := f.database(t.Context()); got != want {
				t.Errorf("%s: got %q, want %q", conf, got, want)
			}
		})
	}
}

func TestChangeOfTheDatabaseIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newWatchedFrontEnd()
		restart := func() { f.state.Services["one"].Grant.Run++ }
		for _, step := range []struct {
			name   string
			change func()
			want   string
		}{
			{"local", func() { f.conf = mysqlOn("localhost") }, ""},
			{"moved away", func() { f.conf = mysqlOn("db1") }, "db1"},
			{"moved back, without a restart", func() { f.conf = mysqlOn("localhost") }, "db1"},
			{"restarted, but unreadable", func() { restart(); f.isStuck = true }, "db1"},
			{"readable", func() { f.isStuck = false }, ""},
		} {
			step.change()
			if got := f.database(t.Context()); got != step.want {
				t.Errorf("%s: got %q, want %q", step.name, got, step.want)
			}
		}
	})
}
