package harness

import (
	"fmt"
	"io"
	"time"
)

// Narrator prints sentences with the time since the start of the demo.
type Narrator struct {
	Out   io.Writer
	Began time.Time
}

func (t Narrator) Say(format string, args ...any) {
	fmt.Fprintf(t.Out, "%5.1fs  %s\n", time.Since(t.Began).Seconds(), fmt.Sprintf(format, args...))
}
