package progress

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

const (
	// firstReport is how long work may take without showing its progress.
	firstReport = 2 * time.Second
	// Interval is the time between the later reports.
	Interval = 5 * time.Second
)

// Rate is a speed in bytes per second.
type Rate uint64

func (r Rate) String() string { return terminal.Size(uint64(r)) + "/s" }

func rateOf(bytes uint64, took time.Duration) Rate { return Rate(float64(bytes) / took.Seconds()) }

// Meter paces the reports of work that counts its own bytes.
type Meter struct {
	last  time.Time
	pause time.Duration // after last
	count uint64        // at the last call
	since uint64        // bytes since last
}

// NewMeter returns a Meter for work that begins now.
func NewMeter() *Meter { return &Meter{last: time.Now(), pause: firstReport} }

// Count takes the bytes so far, which may start at 0 again with each file. If a report is due, it returns the rate since the last one.
func (m *Meter) Count(bytes uint64) (rate Rate, isDue bool) {
	if bytes < m.count {
		m.count = 0
	}
	m.since += bytes - m.count
	m.count = bytes
	took := time.Since(m.last)
	if took < m.pause {
		return 0, false
	}
	rate = rateOf(m.since, took)
	*m = Meter{last: time.Now(), pause: Interval, count: bytes}
	return rate, true
}
