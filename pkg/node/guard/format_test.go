package guard

import (
	"os"
	"testing"
	"time"
)

// TestReadFormat1 reads the files of the first release and writes the same bytes. During an
// upgrade, a guard reads what a daemon and a guard of another version wrote. docs/dev/formats.md says
// how a format may change.
func TestReadFormat1(t *testing.T) {
	text, err := os.ReadFile("testdata/format1/guard.conf")
	if err != nil {
		t.Fatal(err)
	}
	conf, err := ParseConf(text)
	if err != nil || string(conf.Marshal()) != string(text) {
		t.Errorf("guard.conf: %v, written again:\n%s", err, conf.Marshal())
	}
	if conf.Lease != 3*time.Second || len(conf.Peers) != 2 || conf.Watchdog.Timeout != 30*time.Second {
		t.Errorf("guard.conf: %+v", conf)
	}
	if text, err = os.ReadFile("testdata/format1/guard.leases"); err != nil {
		t.Fatal(err)
	}
	leases := NewLeases(conf.Lease)
	if err := leases.Decode(string(text)); err != nil || string(leases.Encode()) != string(text) {
		t.Errorf("guard.leases: %v, written again:\n%s", err, leases.Encode())
	}
	if until := leases.until[GrantID{"one", 7}]; until != 123_000_000_000 {
		t.Errorf("lease of one until %d", until)
	}
}
