package labtest

import (
	"sync"
	"time"
)

// shares divides the suite's time between the cases that run at once, so that their sum is the time of the suite.
type shares struct {
	mu      sync.Mutex
	running map[string]time.Duration
	divided time.Time // until then
}

func (s *shares) begin(name string, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.divide(now)
	if s.running == nil {
		s.running = map[string]time.Duration{}
	}
	s.running[name] = 0
}

// end returns the share of a case.
func (s *shares) end(name string, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.divide(now)
	share := s.running[name]
	delete(s.running, name)
	return share
}

func (s *shares) divide(now time.Time) {
	for name := range s.running {
		s.running[name] += now.Sub(s.divided) / time.Duration(len(s.running))
	}
	s.divided = now
}
