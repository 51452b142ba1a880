package config

import (
	"maps"
	"slices"
	"testing"
	"time"
)

func TestVMsAfterValues(t *testing.T) {
	for section, want := range map[string][]time.Duration{
		"": nil,
		"[service.opennebula]\nguests_after = \"15s\"\n": {15 * time.Second},
		"[service.opennebula]\nguests_after = \"1m\"\n":  {time.Minute},
	} {
		got, err := GuestsAfterValues(goodDocument(t) + section)
		if err != nil || !slices.Equal(slices.Collect(maps.Values(got)), want) {
			t.Errorf("%q: got %v, %v, want %v", section, got, err, want)
		}
	}
}
