package krbd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// growPause is between two readings of the image's header.
const growPause = 50 * time.Millisecond

// Grown waits until the mapping has the size that its image has now.
func Grown(ctx context.Context, device string, size uint64) error {
	return thisKernel.grown(ctx, device, size)
}

func (k kernel) grown(ctx context.Context, device string, size uint64) error {
	for {
		has, err := k.size(device)
		if err != nil || has >= size {
			return err
		}
		if err := k.refresh(ctx, device); err != nil {
			return err
		}
		if clock.Pause(ctx, growPause) != nil {
			return &fault.Failure{Code: fault.CodeUnknown, Message: fmt.Sprintf(
				"%s has %d MiB, and its image has %d: repeat the command", device, has>>20, size>>20)}
		}
	}
}

func (k kernel) size(device string) (uint64, error) {
	text, err := os.ReadFile(filepath.Join(k.sys, "class/block", filepath.Base(device), "size"))
	if err != nil {
		return 0, fmt.Errorf("read size of %s: %w", device, err)
	}
	const sector = 512
	sectors, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read size of %s: %w", device, err)
	}
	return sectors * sector, nil
}
