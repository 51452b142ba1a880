package oned

import (
	"strings"
	"testing"
	"time"
)

func detailsWith(t *testing.T, userTemplate string) Details {
	t.Helper()
	d, err := parseDetails("<VM><USER_TEMPLATE>" + userTemplate + "</USER_TEMPLATE></VM>")
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestStartWaitAsPeopleWriteIt(t *testing.T) {
	for value, want := range map[string]StartWait{
		"":             {},
		"0":            {},
		"30":           {Time: 30 * time.Second},
		" 30 s ":       {Time: 30 * time.Second},
		"2 min":        {Time: 2 * time.Minute},
		"1h":           {Time: time.Hour},
		"READY":        {Time: 5 * time.Minute, ForReady: true},
		"ready 10m":    {Time: 10 * time.Minute, ForReady: true},
		"ready 1m 30s": {Time: 90 * time.Second, ForReady: true},
	} {
		needs := detailsWith(t, "<KEEPONE_WAIT><![CDATA["+value+"]]></KEEPONE_WAIT>").Needs
		if needs.Wait != want || len(needs.Invalid) > 0 {
			t.Errorf("%q: got %+v, want %+v", value, needs.Settings, want)
		}
	}
}

func TestInvalidAttributeIsNamedAndIgnored(t *testing.T) {
	for name, values := range map[string][]string{
		"KEEPONE_WAIT":     {"soon", "-5s", "61m", "ready forever", "99999999999999999999"},
		"KEEPONE_PRIORITY": {"high", "1.5", "99999999999999999999"},
		"KEEPONE_RESTART":  {"never"},
	} {
		for _, value := range values {
			needs := detailsWith(t, "<"+name+">"+value+"</"+name+">").Needs
			isIgnored := needs.Wait == StartWait{} && needs.Priority == 0 && !needs.NoRestart
			if !isIgnored || len(needs.Invalid) != 1 || !strings.HasPrefix(needs.Invalid[0], name+" is ignored") {
				t.Errorf("%s = %s: %+v", name, value, needs)
			}
		}
	}
}

func TestVMsReportOfReadiness(t *testing.T) {
	for template, want := range map[string]bool{"": false, "<READY>NO</READY>": false, "<READY><![CDATA[YES]]></READY>": true} {
		if got := detailsWith(t, template).Ready; got != want {
			t.Errorf("%q: ready is %t", template, got)
		}
	}
}
