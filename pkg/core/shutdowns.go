package core

import "time"

// TableShutdowns has a row for each node that has announced a shutdown. The time of the row is that of the last announcement.
const TableShutdowns TableName = "shutdowns"

// announcedLate allows for an announcement that was committed after the last heartbeat.
const announcedLate = 5 * time.Second

// AnnouncedShutdown reports whether a node that fell silent at the given time had announced a shutdown within some time
// before, in the same boot.
func (s *State) AnnouncedShutdown(node NodeName, silent Time, within time.Duration) bool {
	row, has := s.Tables[TableShutdowns][string(node)]
	if !has || row.At.Sub(silent) > announcedLate || silent.Sub(row.At) > within {
		return false
	}
	booted := s.Machines[node].Booted
	wasEarlierBoot := row.At < booted && booted <= silent
	return !wasEarlierBoot
}
