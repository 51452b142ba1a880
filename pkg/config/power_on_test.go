package config

import "testing"

// keepone init writes power_on, which must not prevent the handover.
func TestPowerOnIsAcceptedUnderPacemaker(t *testing.T) {
	spec, err := Parse("cluster = \"c\"\nmanager = \"pacemaker\"\npower_on = true\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n", Options{File: "c.toml"})
	if err != nil || !spec.PowerOn {
		t.Errorf("%+v, %v", spec, err)
	}
}
