package oned_test

import (
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// offersWith returns the offers of three hosts, from an oned with that response to one.hostpool.monitoring.
func offersWith(t *testing.T, monitoring any) []oned.Offer {
	t.Helper()
	hosts := ""
	for _, id := range []string{"0", "1", "2"} {
		hosts += `<HOST><ID>` + id + `</ID><STATE>2</STATE><CLUSTER_ID>0</CLUSTER_ID><HOST_SHARE/><VMS/><TEMPLATE/><MONITORING/></HOST>`
	}
	offers, err := connect(t, answers{
		"one.hostpool.info":       func([]string) any { return "<HOST_POOL>" + hosts + "</HOST_POOL>" },
		"one.clusterpool.info":    func([]string) any { return "<CLUSTER_POOL/>" },
		"one.hostpool.monitoring": func([]string) any { return monitoring },
	}, "pa<ss&").Offers(t.Context())
	if err != nil || len(offers) != 3 {
		t.Fatalf("Offers = %+v, %v", offers, err)
	}
	return offers
}

// Host 1 is offline, so monitord has stored a record without values. Host 2 has never been monitored.
const monitoringData = `<MONITORING_DATA><MONITORING><TIMESTAMP>1800000000</TIMESTAMP><ID>0</ID>` +
	`<CAPACITY><FREE_CPU>750</FREE_CPU><FREE_MEMORY>9000000</FREE_MEMORY><USED_CPU>50</USED_CPU></CAPACITY><SYSTEM><NETRX>1</NETRX></SYSTEM></MONITORING>` +
	`<MONITORING><TIMESTAMP>1800000005</TIMESTAMP><ID>1</ID><CAPACITY></CAPACITY><SYSTEM></SYSTEM></MONITORING></MONITORING_DATA>`

var monitoredRequirements = []string{`FREE_CPU > 60`, `FREE_MEMORY > 2097152`, `USED_CPU < 400`, `NETRX = 1`, `"/HOST/MONITORING/CAPACITY/FREE_CPU" > 60`}

func TestRequirementsSeeMonitoringData(t *testing.T) {
	for _, o := range offersWith(t, monitoringData) {
		for _, text := range monitoredRequirements {
			if met, err := o.Meets(text); met != (o.ID == 0) || err != nil {
				t.Errorf("host %d: %s: %t, %v", o.ID, text, met, err)
			}
		}
	}
}

func TestOnlyMeasuredValuesCountAsHeard(t *testing.T) {
	want := []time.Time{time.Unix(1800000000, 0), {}, {}}
	for i, o := range offersWith(t, monitoringData) {
		if !o.Heard.Equal(want[i]) {
			t.Errorf("host %d: Heard = %s, want %s", o.ID, o.Heard, want[i])
		}
	}
}

func TestFailedMonitoringCallAffectsOnlyRequirementsThatNeedIt(t *testing.T) {
	for _, response := range []any{refusal{0x2000, "Internal Error"}, monitoringData[:len(monitoringData)-5]} {
		o := offersWith(t, response)[0]
		if met, err := o.Meets(`(CLUSTER_ID = 0) & !(PIN_POLICY = PINNED)`); !met || err != nil || !o.Heard.IsZero() {
			t.Errorf("without monitoring data: %t, %v, heard %s", met, err, o.Heard)
		}
		for _, text := range monitoredRequirements {
			if met, err := o.Meets("!(" + text + ")"); met || !errors.Is(err, oned.ErrNoMonitoringData) {
				t.Errorf("!(%s): %t, %v", text, met, err)
			}
		}
	}
}
