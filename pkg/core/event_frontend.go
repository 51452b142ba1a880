package core

// EventStorageFence records that a KVM host was cut off from Ceph, or may use Ceph again.
const EventStorageFence EventKind = "storage-fence"

// The kinds of event about faults inside a running front-end, which its probes do not show. Its holder adds them.
const (
	EventDriverFailed EventKind = "driver-failed" // a driver of OpenNebula can't start
	EventDriverWorks  EventKind = "driver-works"  // the end of that
	EventUnmonitored  EventKind = "unmonitored"   // OpenNebula does not monitor a host that is enabled
	EventMonitored    EventKind = "monitored"     // the end of that
)

// The kinds of event about the protection of VMs. The holder of the front-end adds them from LevelStorageFence on.
const (
	EventUnprotected EventKind = "unprotected" // VMs would not restart after the loss of their host
	EventProtected   EventKind = "protected"   // the end of that
)
