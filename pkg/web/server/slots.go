package server

import (
	"net/netip"
	"sync"
)

// slots limits the number of concurrent requests, in total and per address.
type slots struct {
	most, mostFrom int

	mu    sync.Mutex
	all   int
	taken map[netip.Prefix]int
}

// take acquires a slot. It returns false if none is free for the address.
func (s *slots) take(from netip.Prefix) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all >= s.most || s.taken[from] >= s.mostFrom {
		return false
	}
	if s.taken == nil {
		s.taken = map[netip.Prefix]int{}
	}
	s.all++
	s.taken[from]++
	return true
}

func (s *slots) free(from netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all--
	s.taken[from]--
	if s.taken[from] == 0 {
		delete(s.taken, from)
	}
}
