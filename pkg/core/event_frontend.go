package core

// EventStorageFence records that a KVM host was cut off from Ceph, or may use Ceph again.
const EventStorageFence EventKind = "storage-fence"

// The kinds of event about faults inside a running front-end that its probes do not detect. The holder adds them.
const (
	EventDriverFailed EventKind = "driver-failed" // a driver of OpenNebula can't start
	EventDriverWorks  EventKind = "driver-works"  // all drivers run again
	EventUnmonitored  EventKind = "unmonitored"   // OpenNebula does not monitor a host that is enabled
	EventMonitored    EventKind = "monitored"     // it monitors all hosts again
)

// The kinds of event about the protection of VMs. The holder of the front-end adds them.
const (
	EventUnprotected EventKind = "unprotected" // VMs would not restart after the loss of their host
	EventProtected   EventKind = "protected"   // those VMs are protected again
)

// EventCrash records that VMs have crashed on a healthy host, or that keepone has killed a second copy there. The holder of the
// front-end adds it.
const EventCrash EventKind = "crash"
