package nut

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

func inspectWith(t *testing.T, changes map[string]string) (Inspection, error) {
	t.Helper()
	responses := map[string]string{
		"GET VAR u ups.status":         `VAR u ups.status "OL RB"`,
		"GET VAR u battery.charge":     `VAR u battery.charge "80"`,
		"GET VAR u battery.runtime":    "ERR VAR-NOT-SUPPORTED",
		"GET VAR u ups.delay.shutdown": `VAR u ups.delay.shutdown "20"`,
		"LIST CMD u":                   "BEGIN LIST CMD u\nCMD u load.off\nCMD u shutdown.return\nEND LIST CMD u",
		"LIST CLIENT u":                "BEGIN LIST CLIENT u\nCLIENT U ::ffff:10.0.0.7\nEND LIST CLIENT u",
	}
	maps.Copy(responses, changes)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return Inspect(ctx, serve(t, responses), "u")
}

func TestInspect(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	want := Inspection{
		Flags: []string{"OL", "RB"}, Charge: 80, Runtime: -1, ShutdownDelay: 20, Commands: []string{"load.off", "shutdown.return"},
		Clients: []netip.Addr{netip.MustParseAddr("10.0.0.7")}, Local: loopback, Remote: loopback,
	}
	got, err := inspectWith(t, nil)
	if err != nil || !reflect.DeepEqual(got, want) || !got.CanCutAndReturn() {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestInspectAServerWithoutLists(t *testing.T) {
	for count, want := range map[string]int{"NUMLOGINS u 2": 2, "ERR UNKNOWN-COMMAND": 0} {
		got, err := inspectWith(t, map[string]string{"LIST CMD u": "ERR UNKNOWN-COMMAND", "LIST CLIENT u": "ERR INVALID-ARGUMENT", "GET NUMLOGINS u": count})
		if err != nil || len(got.Clients) != want || got.CanCutAndReturn() {
			t.Errorf("%s: %+v, %v", count, got, err)
		}
	}
}

func TestInspectRejectsWhatItDoesNotUnderstand(t *testing.T) {
	for _, changes := range []map[string]string{
		{"GET VAR u ups.status": `VAR u ups.status "WAIT"`},
		{"GET VAR u ups.delay.shutdown": "ERR DATA-STALE"},
		{"LIST CMD u": "ERR DATA-STALE"},
		{"LIST CMD u": "OK"},
		{"LIST CLIENT u": "BEGIN LIST CLIENT u\nCMD u load.off\nEND LIST CLIENT u"},
		{"LIST CLIENT u": "BEGIN LIST CLIENT u" + strings.Repeat("\nCLIENT u 10.0.0.7", 4000)},
		{"LIST CLIENT u": "ERR INVALID-ARGUMENT", "GET NUMLOGINS u": "NUMLOGINS u 4000000000"},
	} {
		if got, err := inspectWith(t, changes); err == nil {
			t.Errorf("%.60v: got %+v", changes, got)
		}
	}
}

func TestCheckLogin(t *testing.T) {
	check := func(response string) error {
		return CheckLogin(t.Context(), serve(t, map[string]string{"USERNAME k": "OK", `PASSWORD "a\#b"`: "OK", "LOGIN u": response}), "u", Account{"k", "a#b"})
	}
	if err := check("OK"); err != nil {
		t.Error(err)
	}
	if err := check("ERR ACCESS-DENIED"); !errors.Is(err, ErrLoginRefused) {
		t.Errorf("a refusal: %v", err)
	}
	for _, response := range []string{"ERR UNKNOWN-UPS", "a#b"} {
		if err := check(response); err == nil || errors.Is(err, ErrLoginRefused) || strings.Contains(err.Error(), "a#b") {
			t.Errorf("%s: %v", response, err)
		}
	}
}

func TestALoginIsLostWhenUpsdHangs(t *testing.T) {
	address := serve(t, map[string]string{"USERNAME k": "OK", `PASSWORD "p"`: "OK", "LOGIN u": "OK"})
	err := StayLoggedIn(t.Context(), address, "u", Account{"k", "p"}, time.Millisecond, 50*time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), "in time") {
		t.Errorf("got %v", err)
	}
}
