package core

import "fmt"

// TableHostKeys has a row for each host whose guard's key was revoked, by its name. The value is the number of
// revocations. The row outlives its host, so that a host with the same name does not get a revoked key.
const TableHostKeys TableName = "host-keys"

// HostKeyGeneration returns how often the key of a host's guard was revoked.
func (s *State) HostKeyGeneration(host NodeName) uint64 {
	var generation uint64
	_, _ = fmt.Sscan(s.Tables[TableHostKeys][string(host)].Value, &generation) // 0 without a row
	return generation
}

// RevokeHostKey returns the command that gives the guard of a host another key.
func (s *State) RevokeHostKey(host NodeName) SetRow {
	return SetRow{
		Table: TableHostKeys, Key: string(host), Expect: s.Tables[TableHostKeys][string(host)].Version,
		Value: fmt.Sprint(s.HostKeyGeneration(host) + 1),
	}
}
