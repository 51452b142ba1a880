package program

import (
	"context"
	"errors"
)

// RunDependent is Output for a program that is killed when this process exits, for example because it would keep a volume in use.
func RunDependent(ctx context.Context, argv ...string) ([]byte, error) {
	out, err := Output(ctx, append([]string{"setpriv", "--pdeathsig", "KILL"}, argv...)...)
	if ran, is := errors.AsType[*Error](err); is {
		ran.Program = argv[0]
	}
	return out, err
}
