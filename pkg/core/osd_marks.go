package core

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// TableOSDMarks has a row for each node whose OSDs keepone has marked down without a proof. The value is a JSON list of the
// cluster times of the recent marks.
const TableOSDMarks TableName = "osd-marks"

// An OSD exits when it is marked down more than osd_max_markdown_count times within osd_max_markdown_period, which are 5 and
// 10 minutes by default. keepone leaves most of those marks to Ceph itself.
const (
	maxOSDMarks   = 2
	osdMarkPeriod = 10 * time.Minute
)

// recentOSDMarks returns the times of the marks that the node's OSDs still count. They forget them with a reboot.
func (s *State) recentOSDMarks(name NodeName, now Time) []Time {
	row, has := s.Tables[TableOSDMarks][string(name)]
	if !has {
		return nil
	}
	var marks []Time
	for number := range strings.SplitSeq(strings.Trim(row.Value, "[]"), ",") {
		var at int64
		if _, err := fmt.Sscan(number, &at); err != nil { // a value of a later version
			at = int64(row.At)
		}
		marks = append(marks, Time(at))
	}
	return slices.DeleteFunc(marks, func(at Time) bool {
		return now.Sub(at) > osdMarkPeriod || at < s.Machines[name].Booted
	})
}

// LastOSDMark returns when keepone has last begun to mark the OSDs of a silent node down, or 0.
func (s *State) LastOSDMark(name NodeName) Time { return s.Tables[TableOSDMarks][string(name)].At }

// RecordOSDMark returns the command that must be committed before the OSDs of a silent node are marked down, so that every
// later leader counts the mark.
func (s *State) RecordOSDMark(name NodeName, now Time) SetRow {
	key := string(name)
	var numbers []string
	for _, at := range append(s.recentOSDMarks(name, now), now) {
		numbers = append(numbers, fmt.Sprint(int64(at)))
	}
	value := "[" + strings.Join(numbers, ",") + "]"
	return SetRow{Table: TableOSDMarks, Key: key, Expect: s.Tables[TableOSDMarks][key].Version, Value: value}
}
