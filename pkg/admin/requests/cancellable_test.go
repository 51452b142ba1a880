package requests

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
)

// cancellableWork runs until its caller has gone, and tells when and why it ended.
func cancellableWork(ended chan<- error) holderWork {
	return onHolder(func(daemon context.Context, _ string, _ int, _ func(string)) (int, error) {
		ctx, end := CancelWithCaller(daemon)
		defer end()
		err := clock.Pause(ctx, time.Hour)
		ended <- context.Cause(ctx)
		return 0, err
	})
}

// TestCancellableWorkEnds: the work ends with its caller, also if the caller's node is lost.
func TestCancellableWorkEnds(t *testing.T) {
	for name, lost := range map[string]bool{"Ctrl-C": false, "the caller's node is lost": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ended := make(chan error, 1)
				h := newHolderTest(t, cancellableWork(ended))
				ctx, interrupt := context.WithTimeout(t.Context(), 2*holderSilence)
				defer interrupt()
				began := time.Now()
				h.fault = func(int) (bool, error) {
					if lost && time.Since(began) > 2*holderSilence-time.Second {
						return false, &rpc.UnreachableError{Node: "n1", Err: errors.New("no route")}
					}
					return true, nil
				}
				_, err := AskCancellable[int](ctx, h.asks, Caller{Name: "root"}, "n1", "work", 1, func(any) error { return nil })
				if !errors.Is(err, errCallerGone) {
					t.Errorf("the caller got %v", err)
				}
				cause := <-ended
				latest := 2*holderSilence + time.Second
				if lost {
					latest += holderSilence
				}
				if took := time.Since(began); !errors.Is(cause, errCallerGone) || took < 2*holderSilence-time.Second || took > latest {
					t.Errorf("ended after %s: %v", took, cause)
				}
			})
		})
	}
}

// TestOutput: the caller gets a command's output completely and in whole characters, however much it
// is.
func TestOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := strings.Repeat("Prüfung → fertig\n", 2000)
		h := newHolderTest(t, onHolder(func(daemon context.Context, _ string, _ int, say func(string)) (int, error) {
			ctx, end := CancelWithCaller(daemon)
			defer end()
			out := &output{ctx: ctx, say: say}
			for text := want; text != ""; {
				n := min(7, len(text))
				if _, err := out.Write([]byte(text[:n])); err != nil {
					return 0, err
				}
				text = text[n:]
			}
			return 3, nil
		}))
		var got strings.Builder
		result, err := AskCancellable[int](t.Context(), h.asks, Caller{Name: "root"}, "n1", "work", 1, func(v any) error {
			if printed, ok := v.(api.Output); ok {
				got.WriteString(printed.Output)
			}
			return nil
		})
		if err != nil || result != 3 || got.String() != want {
			t.Errorf("%d, %v; %d bytes of %d", result, err, got.Len(), len(want))
		}
	})
}
