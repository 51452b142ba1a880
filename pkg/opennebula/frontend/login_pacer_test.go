package frontend

import (
	"testing"
	"time"
)

func TestOnlyManyLoginsAreSpread(t *testing.T) {
	var p loginPacer
	first := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, now := range []time.Time{first, first.Add(5 * time.Second)} {
		for login := 1; login <= 100; login++ {
			want := time.Duration(max(login-loginBurst, 0)) * loginSpacing
			if got := max(p.reserve(now), 0); got != want || got > 3*time.Second {
				t.Fatalf("login %d waits for %v, want %v", login, got, want)
			}
		}
	}
}
