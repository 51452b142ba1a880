package opennebula

// ReasonKind identifies a Reason. The comment of each value is its row in docs/reference/vm-protection.md.
type ReasonKind string

// The reasons in the VM itself.
const (
	// No other host can use its disks.
	// Fix: Move them to Ceph.
	ReasonLocalDisks ReasonKind = "local-disks"
	// keepone has no [copy](vm-rules.md#uefi-variables-tpms-and-kernels) of its kernel.
	// Fix: Repair the cause that the list names.
	ReasonLocalFiles ReasonKind = "local-files"
	// Its disks are on NFS version 3, whose server keeps the locks of a dead host.
	// Fix: Mount the datastore with NFS version 4 on all hosts.
	ReasonNFSLocks ReasonKind = "nfs-locks"
	// A trial [can't cover](vm-protection.md#parts-that-a-trial-leaves-out) one of its devices or files.
	// Fix: Remove the part, or vouch for it.
	ReasonUnknownPart ReasonKind = "unknown-part"
	// keepone can't read its devices, or the interfaces and mounts of a host.
	// Fix: Run `keepone opennebula setup one --check`.
	ReasonNotInspected ReasonKind = "not-inspected"
	// It is in one of OpenNebula's failure states, or is down after a [crash](../explanation/vm-recovery.md#vms-that-crash).
	// Fix: Repair the cause, and run `onevm recover --retry`. After a crash, see `keepone status`.
	ReasonDown ReasonKind = "down"
	// keepone ignores one of its `KEEPONE_` attributes. The VM may be protected nevertheless.
	// Fix: Correct the value with `onevm update`.
	ReasonInvalidAttribute ReasonKind = "invalid-attribute"
	// It has a PCI device, so it [can't move](vm-protection.md#vms-that-cant-move).
	// Fix: Remove the device, or exclude the VM.
	ReasonPCI ReasonKind = "pci-device"
	// A `RAW` section gives it a device of its host.
	// Fix: Remove the device, or exclude the VM.
	ReasonHostDevice ReasonKind = "host-device"
	// keepone has no [copy](vm-rules.md#uefi-variables-tpms-and-kernels) of its TPM.
	// Fix: Repair the cause that the list names.
	ReasonTPM ReasonKind = "tpm"
	// keepone has no [copy](vm-rules.md#uefi-variables-tpms-and-kernels) of its UEFI variables.
	// Fix: Repair the cause that the list names.
	ReasonUEFI ReasonKind = "uefi-variables"
	// The copy of its variables or its TPM is outdated, or is not the state with which the VM runs.
	// Fix: [Decide](vm-rules.md#a-copy-in-doubt) which state it gets.
	ReasonDoubtfulCopy ReasonKind = "doubtful-copy"
	// A storage fence would not [stop all its writes](vm-protection.md#where-a-vm-writes), or it has no writable disk.
	// Fix: Add a switched PDU, or move its disks to Ceph.
	ReasonOutsideCeph ReasonKind = "outside-ceph"
	// It shares a disk with a VM on another host.
	// Fix: Add a switched PDU.
	ReasonSharedDisk ReasonKind = "shared-disk"
	// Its files are being moved, or it is unconfirmed after a rollback.
	// Fix: Run `keepone opennebula reconcile one`.
	ReasonOperator ReasonKind = "needs-operator"
	// It [may have caused a failure](../explanation/vm-recovery.md#vms-that-may-cause-a-failure).
	// Fix: Find the cause, and run `keepone vm start`.
	ReasonSuspect ReasonKind = "suspect"
	// keepone has restarted it within 10 minutes, so a hang or a pulled plug would make it a suspect.
	// Fix: Wait.
	ReasonJustRestarted ReasonKind = "just-restarted"
)

// The reasons in the other hosts.
const (
	// No enabled host has room for it.
	// Fix: Free capacity, or add a host.
	ReasonCapacity ReasonKind = "no-capacity"
	// Its requirements allow no other host.
	// Fix: Relax them.
	ReasonRequirements ReasonKind = "requirements"
	// No other host has the interface of its network.
	// Fix: Configure that interface.
	ReasonNetwork ReasonKind = "no-network"
	// Its [trial start](vm-protection.md#trial-starts) has failed on each host that could take it.
	// Fix: Repair what libvirt names, on at least one other host.
	ReasonTrialFailed ReasonKind = "trial-failed"
	// Its trial on its new host has not run yet, or the scratch disks could not be created.
	// Fix: Wait, or repair the cause that the list names.
	ReasonNotTried ReasonKind = "not-tried"
	// Its VM group allows no other host.
	// Fix: Relax the rules, or make the group [soft](vm-rules.md#vm-groups).
	ReasonVMGroup ReasonKind = "vm-group"
	// OpenNebula does not monitor the other hosts.
	// Fix: Run `keepone opennebula setup one --check`.
	ReasonUnmonitored ReasonKind = "hosts-unmonitored"
	// No other host is in use.
	// Fix: Enable or add a host.
	ReasonNoOtherHost ReasonKind = "no-other-host"
)

// The reasons in the VM's host.
const (
	// Its host is not in the cluster document, or its name is ambiguous or [leads to another
	// machine](../how-to/standalone-hosts.md#names-of-hosts).
	// Fix: Add a `[[host]]`, or set `host_name`.
	ReasonUnknownHost ReasonKind = "unknown-host"
	// Its host does not run KVM, so only the host hook covers it.
	// Fix: Check that the hook is installed, with `keepone opennebula setup one --check`.
	ReasonNotKVM ReasonKind = "not-kvm"
	// Its host has no guard, so only the host hook covers it.
	// Fix: Run `keepone host add`.
	ReasonNoGuard ReasonKind = "no-guard"
	// Its host is silent or off.
	// Fix: Bring the host back.
	ReasonHostLost ReasonKind = "host-lost"
	// Its host is disabled.
	// Fix: Migrate the VM, or enable the host.
	ReasonHostDisabled ReasonKind = "host-disabled"
	// Its host has no fence device that works.
	// Fix: Run `keepone fence check`.
	ReasonNoFenceDevice ReasonKind = "no-fence-device"
	// keepone [would not power its host off](../explanation/fencing.md#when-keepone-does-not-power-a-node-off), for example at the limit of
	// power-offs.
	// Fix: Remove the cause that the list names.
	ReasonFenceWithheld ReasonKind = "fence-withheld"
	// No fence device of its host is known to work.
	// Fix: Run `keepone fence check`.
	ReasonFenceUntested ReasonKind = "fence-untested"
	// keepone could not make a [copy](vm-rules.md#uefi-variables-tpms-and-kernels) of its files.
	// Fix: Repair the cause that the list names.
	ReasonNotCopied ReasonKind = "not-copied"
	// It has reached its [limit of restarts](vm-rules.md#limit-of-restarts).
	// Fix: Find out why it fails.
	ReasonRestartLimit ReasonKind = "restart-limit"
	// The storage fence is disabled, or does not apply to this cluster.
	// Fix: Follow the advice below the list.
	ReasonNoStorageFence ReasonKind = "no-storage-fence"
	// A requirement of the [storage fence](../explanation/storage-fence.md) is not met.
	// Fix: Follow the advice below the list.
	ReasonStorageFenceBroken ReasonKind = "storage-fence-broken"
)

// The reasons in the cluster.
const (
	// The setup has not been run, or `restart_by` is `"hook"`.
	// Fix: Run `keepone opennebula setup one`, or set `restart_by = "keepone"`.
	ReasonRestartDisabled ReasonKind = "restart-disabled"
	// Maintenance mode is on.
	// Fix: Run `keepone maintenance off`.
	ReasonMaintenance ReasonKind = "maintenance"
	// The cluster would lose its quorum with the host.
	// Fix: Run `keepone what-if --lose n1`.
	ReasonQuorum ReasonKind = "quorum"
	// A pool of the datastores, including `EC_POOL_NAME`, would accept no writes without its host. Or `CEPH_HOST` of its disk names no
	// monitor elsewhere.
	// Fix: Check `ceph status` and the size of the pool. List all monitors in `CEPH_HOST`.
	ReasonCeph ReasonKind = "ceph"
	// The front-end would not survive the loss of the host, or has lost its network.
	// Fix: Run `keepone what-if --lose n1`.
	ReasonFrontEnd ReasonKind = "front-end"
)
