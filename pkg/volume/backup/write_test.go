package backup

import (
	"errors"
	"hash/crc32"
	"strings"
	"testing"
)

func TestReadBackDetectsOtherBytes(t *testing.T) {
	written := strings.Repeat("0123456789", atOnce/4)
	sum := crc32.Checksum([]byte(written), castagnoli)
	for name, c := range map[string]struct {
		stored string
		want   error
	}{
		"equal":     {written, nil},
		"changed":   {written[:atOnce+5] + "x" + written[atOnce+6:], ErrDamaged},
		"truncated": {written[:len(written)-1], ErrDamaged},
	} {
		if err := readBack(strings.NewReader(c.stored), sum, func(Progress) {}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
