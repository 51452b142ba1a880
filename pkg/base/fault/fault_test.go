package fault

import (
	"errors"
	"fmt"
	"testing"
)

func TestHasCode(t *testing.T) {
	busy := &Failure{Code: CodeBusy, Message: "locked"}
	tests := map[string]struct {
		err   error
		codes []Code
		want  bool
	}{
		"same code":        {busy, []Code{CodeBusy}, true},
		"one of several":   {busy, []Code{CodeLease, CodeBusy}, true},
		"wrapped":          {fmt.Errorf("map image: %w", busy), []Code{CodeBusy}, true},
		"joined":           {errors.Join(errors.New("unmount"), busy), []Code{CodeBusy}, true},
		"other code":       {busy, []Code{CodeLease}, false},
		"only first error": {errors.Join(busy, &Failure{Code: CodeLease}), []Code{CodeLease}, false},
		"plain error":      {errors.New("locked"), []Code{CodeUnknown}, false},
		"nil":              {nil, []Code{CodeUnknown}, false},
	}
	for name, test := range tests {
		if got := HasCode(test.err, test.codes...); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
