package watchdog

import (
	"testing"
	"time"
)

func TestTimeoutCoversTheSecondExpiry(t *testing.T) {
	for _, c := range []struct {
		identity                 string
		configured, set, counted int
	}{
		{"iTCO_wdt", 30, 30, 60},
		{"iTCO_wdt", 60, 31, 62},
		{"wdat_wdt", 5, 5, 10},
		{"SBSA Generic Watchdog", 30, 30, 60},
		{"i6300ESB timer", 60, 60, 60},
	} {
		k := newFake()
		k.attributes["identity"] = c.identity
		d, err := open(k, "/dev/watchdog0", time.Duration(c.configured)*time.Second)
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if counted, err := d.Timeout(); err != nil || k.timeout != c.set || counted != time.Duration(c.counted)*time.Second {
			t.Errorf("%+v: the driver has %d s, and the cluster counts on %s, %v", c, k.timeout, counted, err)
		}
	}
}
