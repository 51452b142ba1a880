package opennebula

// Told is the former name of LastReport.
//
// Deprecated: Use LastReport.
type Told = LastReport
