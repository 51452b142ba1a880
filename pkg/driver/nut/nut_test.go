package nut

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// serve answers each line for which it has an answer, and is silent otherwise. The labs have the real upsd.
func serve(t *testing.T, answers map[string]string) string {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	answers["LOGOUT"] = "OK Goodbye"
	answers["STARTTLS"] = "ERR FEATURE-NOT-CONFIGURED"
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			if answer, has := answers[lines.Text()]; has {
				fmt.Fprintln(conn, answer)
			}
		}
	}()
	return l.Addr().String()
}

func TestRead(t *testing.T) {
	for status, want := range map[string]Reading{
		"OL CHRG": {}, "OL LB": {}, "OB CAL": {}, "BYPASS": {}, "OB DISCHRG": {OnBattery: true}, "OB LB": {OnBattery: true, Low: true},
		"FSD OL": {ForcedShutdown: true}, "FSD OB LB": {OnBattery: true, Low: true, ForcedShutdown: true},
		"OFF": {Off: true}, "OL OFF": {Off: true}, "OL OFF BYPASS": {}, "OL OFF CAL": {},
		"OL DISCHRG": {Discharging: true}, "OL DISCHRG LB": {Discharging: true, Low: true}, "OL DISCHRG LB CAL": {},
	} {
		got, err := Read(t.Context(), serve(t, map[string]string{
			"GET VAR u ups.status": `VAR u ups.status "` + status + `"`, "GET VAR u battery.charge": `VAR u battery.charge "41.5"`, "GET VAR u battery.runtime": "ERR VAR-NOT-SUPPORTED",
		}), "u")
		if want.Charge, want.Runtime = 41, -1; err != nil || got != want {
			t.Errorf("%s is %+v, %v", status, got, err)
		}
	}
}

func TestReadNamesTheCause(t *testing.T) {
	for answer, want := range map[string]string{
		"ERR DATA-STALE": "its driver does not reach the UPS", "ERR UNKNOWN-UPS": "upsc -l", "SSH-2.0": "is not that of upsd", `VAR u ups.status "WAIT"`: "neither on mains power nor",
	} {
		if _, err := Read(t.Context(), serve(t, map[string]string{"GET VAR u ups.status": answer}), "u"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", answer, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := Read(ctx, serve(t, map[string]string{}), "u"); err == nil || !strings.Contains(err.Error(), "does not respond in time") {
		t.Errorf("a silent server: %v", err)
	}
}

func TestAPasswordStaysOneWord(t *testing.T) {
	address := serve(t, map[string]string{"USERNAME k": "OK", `PASSWORD "a \"b\\FSD u"`: "OK", "INSTCMD u shutdown.return": "ERR ACCESS-DENIED"})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := CutAndReturn(ctx, address, "u", "k", "a \"b\\\nFSD u"); err == nil || !strings.Contains(err.Error(), "upsd.users") {
		t.Errorf("got %v", err)
	}
}
