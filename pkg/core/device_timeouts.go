package core

import "time"

// ipmiCallTimeout is the timeout of one call to a slow BMC, including the login. The driver gives up earlier on a BMC
// that does not respond at all.
const ipmiCallTimeout = 20 * time.Second

// slowBMCAttempt is the longest attempt to power off with a BMC that responds slowly.
const slowBMCAttempt = time.Minute

// CallTimeout returns how long one call of a machine's BMC and fence devices may take if every level is tried.
func (b BMCSpec) CallTimeout() time.Duration {
	if b.Address == "" && len(b.Devices) > 0 {
		return b.devicesTimeout()
	}
	return ipmiCallTimeout + b.devicesTimeout()
}

// devicesTimeout returns the sum of the levels' timeouts. The devices of one level are called at the same time.
func (b BMCSpec) devicesTimeout() time.Duration {
	levels := map[int]time.Duration{}
	for _, d := range b.Devices {
		levels[d.Level] = max(levels[d.Level], d.Limit)
	}
	var sum time.Duration
	for _, timeout := range levels {
		sum += timeout
	}
	return sum
}

// ReadTimeout returns the timeout for reading a machine's power state. A proof needs three calls: one for the identity,
// and two for the power state. A device that does not respond runs into its own, shorter timeout first.
func (s *Spec) ReadTimeout(name NodeName) time.Duration {
	const calls = 3
	var bmc BMCSpec
	if machine := s.Machine(name); machine != nil && machine.BMC != nil {
		bmc = *machine.BMC
	}
	return calls*bmc.CallTimeout() + s.Timing.OffReadings
}

// slowDeviceAttempt returns how long an attempt takes if the machine's fence devices use up their timeouts: two calls to
// read the state, two to power off, and time to commit. The readings that confirm the power-off extend the attempt.
func (s *Spec) slowDeviceAttempt(name NodeName) time.Duration {
	const calls = 5
	machine := s.Machine(name)
	if machine == nil || machine.BMC == nil {
		return 0
	}
	return calls * machine.BMC.devicesTimeout()
}
