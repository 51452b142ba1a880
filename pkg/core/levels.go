package core

import "reflect"

// Level is the highest feature level that this version supports. It rises by one whenever an older
// version would halt at something that this one may commit: a command, a field of a command, a
// setting, or a field of State. A feature is not used until State.Level shows that every member
// supports it.
const Level = levelSafeDefaults + ahead

// The level that introduced each feature. Features of the same release share a number. The numbers
// are stored, so they never change.
const (
	levelInitial   = 0 // supported by every version
	levelEvents    = 1
	levelPowerOffs = 2 // and Finalize
	levelWatchdog  = 3
	levelPowerOn   = 4
	levelCache     = 5

	levelContainedFailure = 6 // Contained.Failure
	levelNoBMC            = 6 // Pacemaker may request the fence of a node without a BMC

	// A contained grant needs a storage proof or a proof that its policy accepts, and the event of a
	// power-off contains the reason.
	levelContainedProof = 7

	levelWarningProbes   = 8
	levelCertificateKeys = 8 // State contains the public keys of the members' certificates
	levelOutages         = 8
	levelResume          = 8 // a failed service counts as running once it responds
	levelNextHolder      = 8 // a release names the next holder
	levelLostClients     = 8 // storage clients of earlier holders are tracked until they are cut off

	levelMoveAfter   = 9
	levelInvitations = 10 // a joining node brings its section of the cluster document

	levelSnapshots = 11 // scheduled snapshots, and rollbacks
	levelBackups   = 11

	levelNotifications = 12
	levelWebTokens     = 12

	levelHosts = 13 // standalone hosts, and fences that a front-end requests

	levelOperations      = 14 // long operations on a service
	levelRollbackRecords = 14 // the progress of a rollback, and the comparison of VMs afterwards
	levelMachines        = 14 // State.Machines, and a separate power-off limit for hosts
	levelBackupSecrets   = 14

	levelTables       = 15 // and format 2 of log entries and snapshots
	levelRequestEpoch = 15
	levelVMs          = 15 // settings for restarting VMs
	levelFenceDevices = 15 // and the K_g of a BMC
	levelUPS          = 15
	levelLUNs         = 15

	levelUpgradeRollback   = 16 // an upgrade is rolled back after a drain, a failover or a shutdown
	levelStoppedVMs        = 16
	levelHostKeys          = 16
	levelBatteryThresholds = 16
	levelSCSINames         = 16
	levelWakeOnLAN         = 16
	levelNeverSuspended    = 16

	levelStorageFence = 17 // of KVM hosts

	levelHostSettings = 18 // VLANs, shares, the choice of the mapper by each node, and the rotation of the Ceph key

	levelHangs = 19 // AssignFence.CephWaits, which only leaders of version 0.4 set

	levelPatience = 20 // silent machines get time to return, and an expired lease pauses a service

	levelSafeDefaults = 21 // protection is on by default
)

// LevelFormat2 is the lowest State.Level at which log entries and snapshots are written in format 2.
const LevelFormat2 = levelTables

// LevelStoppedVMs is the lowest State.Level at which all members shut VMs down through libvirt, and start them from a table.
const LevelStoppedVMs = levelStoppedVMs

// LevelUnfinishedUpgrades is the lowest State.Level at which every leader cleans up the table of unfinished upgrades.
const LevelUnfinishedUpgrades = levelUpgradeRollback

// LevelStorageFence is the lowest State.Level at which every node removes its own storage fence when it is back.
const LevelStorageFence = levelStorageFence

// LevelHostSettings is the lowest State.Level at which every node supports VLANs, shares, MapperAuto and the rotation of the Ceph key.
const LevelHostSettings = levelHostSettings

// LevelPatience is the lowest State.Level at which every node supports the features of version 0.5.
const LevelPatience = levelPatience

// LevelSafeDefaults is the lowest State.Level at which every node supports the features of version 0.6.
const LevelSafeDefaults = levelSafeDefaults

// settingLevels lists every field of Spec and of the types in it, with the level that introduced the field. A document
// needs that level if the field is set, because an older member halts at a log entry with an unknown field. The default
// of a new setting must therefore be the zero value, and must be omitted from JSON.
var settingLevels = map[reflect.Type]map[string]int{
	reflect.TypeFor[Spec](): {
		"Cluster":          levelInitial,
		"Manager":          levelInitial,
		"Timing":           levelInitial,
		"Fencing":          levelInitial,
		"Nodes":            levelInitial,
		"Services":         levelInitial,
		"ClientScope":      levelInitial,
		"PowerOffsPerHour": levelPowerOffs,
		"PowerOn":          levelPowerOn,
		"Notify":           levelNotifications,
		"HeartbeatURL":     levelNotifications,
		"Hosts":            levelHosts,
		"Power":            levelUPS,
	},
	reflect.TypeFor[Timing](): {
		"Heartbeat":    levelInitial,
		"Suspect":      levelInitial,
		"Lease":        levelInitial,
		"LeaseMargin":  levelInitial,
		"Down":         levelInitial,
		"RaftElection": levelInitial,
		"OffReadings":  levelInitial,
	},
	reflect.TypeFor[Policy](): {
		"Require":       levelInitial,
		"Proofs":        levelInitial,
		"FenceableOnly": levelInitial,
	},
	reflect.TypeFor[PowerSpec](): {
		"UPSes":           levelUPS,
		"Shed":            levelUPS,
		"ShedAfter":       levelUPS,
		"LowBelow":        levelUPS,
		"StartAbove":      levelUPS,
		"GuestsLimit":     levelUPS,
		"ShedGuestsBelow": levelStoppedVMs,
		"LowAfter":        levelBatteryThresholds,
		"LowRuntime":      levelBatteryThresholds,
		"LowDelay":        levelBatteryThresholds,
	},
	reflect.TypeFor[UPSSpec](): {
		"Name":     levelUPS,
		"Address":  levelUPS,
		"Nodes":    levelUPS,
		"User":     levelUPS,
		"Password": levelUPS,
	},
	reflect.TypeFor[NotifySpec](): {
		"Name":     levelNotifications,
		"URL":      levelNotifications,
		"Severity": levelNotifications,
		"Services": levelNotifications,
	},
	reflect.TypeFor[NodeSpec](): {
		"Name":      levelInitial,
		"Links":     levelInitial,
		"Witness":   levelInitial,
		"BMC":       levelInitial,
		"HostName":  levelHosts,
		"WakeOnLAN": levelWakeOnLAN,
	},
	reflect.TypeFor[HostSpec](): {
		"Name":     levelHosts,
		"HostName": levelHosts,
		"BMC":      levelHosts,
	},
	reflect.TypeFor[BMCSpec](): {
		"Address":     levelInitial,
		"User":        levelInitial,
		"Password":    levelInitial,
		"CipherSuite": levelInitial,
		"GUID":        levelInitial,
		"Key":         levelFenceDevices,
		"Devices":     levelFenceDevices,
	},
	reflect.TypeFor[FenceDevice](): {
		"Agent":          levelFenceDevices,
		"Options":        levelFenceDevices,
		"Level":          levelFenceDevices,
		"Limit":          levelFenceDevices,
		"Tested":         levelFenceDevices,
		"NeverSuspended": levelNeverSuspended,
	},
	reflect.TypeFor[ServiceSpec](): {
		"Name":       levelInitial,
		"Volume":     levelInitial,
		"Network":    levelInitial,
		"Probes":     levelInitial,
		"Nodes":      levelInitial,
		"Prefer":     levelInitial,
		"Policy":     levelInitial,
		"Restart":    levelInitial,
		"StartLimit": levelInitial,
		"StopLimit":  levelInitial,
		"MoveAfter":  levelMoveAfter,
		"Backup":     levelBackups,
		"Reconcile":  levelHosts,
		"Guests":     levelVMs,
		"Shares":     levelHostSettings,
	},
	reflect.TypeFor[ShareSpec](): {
		"Mount":    levelHostSettings,
		"Path":     levelHostSettings,
		"Source":   levelHostSettings,
		"ReadOnly": levelHostSettings,
		"Optional": levelHostSettings,
	},
	reflect.TypeFor[VolumeSpec](): {
		"Pool":      levelInitial,
		"Namespace": levelInitial,
		"Image":     levelInitial,
		"FS":        levelInitial,
		"Mapper":    levelInitial,
		"Cache":     levelCache,
		"Snapshots": levelSnapshots,
		"LUN":       levelLUNs,
		"Owner":     levelLUNs,
		"Thin":      levelLUNs,
	},
	reflect.TypeFor[CacheSpec](): {
		"Group": levelCache,
		"Size":  levelCache,
	},
	reflect.TypeFor[SnapshotSpec](): {
		"Hourly": levelSnapshots,
		"Daily":  levelSnapshots,
		"Weekly": levelSnapshots,
	},
	reflect.TypeFor[NetworkSpec](): {
		"Bridge":    levelInitial,
		"MAC":       levelInitial,
		"Addresses": levelInitial,
		"Gateway":   levelInitial,
		"VLAN":      levelHostSettings,
	},
	reflect.TypeFor[ProbeSpec](): {
		"Kind":     levelInitial,
		"Port":     levelInitial,
		"Path":     levelInitial,
		"Command":  levelInitial,
		"User":     levelInitial,
		"Password": levelInitial,
		"Interval": levelInitial,
		"Timeout":  levelInitial,
		"Failures": levelInitial,
		"Action":   levelWarningProbes,
	},
	reflect.TypeFor[RestartSpec](): {
		"Failures":   levelInitial,
		"Window":     levelInitial,
		"Backoff":    levelInitial,
		"MaxBackoff": levelInitial,
	},
	reflect.TypeFor[BackupSpec](): {
		"Place":     levelBackups,
		"Every":     levelBackups,
		"Start":     levelBackups,
		"FullAfter": levelBackups,
		"Keep":      levelBackups,
		"Declined":  levelSafeDefaults,
	},
	reflect.TypeFor[BackupPlace](): {
		"To":           levelBackups,
		"PasswordFile": levelBackups,
		"CephConf":     levelBackups,
		"CephUser":     levelBackups,
		"Environment":  levelBackupSecrets,
		"Key":          levelSafeDefaults,
	},
	reflect.TypeFor[GuestsSpec](): {
		"ByHook":         levelVMs,
		"After":          levelVMs,
		"StartsPerHost":  levelVMs,
		"NoStorageFence": levelStorageFence,
		"NoCrashRestart": levelPatience,
		"NoAutoSetup":    levelSafeDefaults,
	},
}

// levelOfSpec returns the lowest level at which every member understands the document.
func levelOfSpec(s Spec) int {
	return max(
		levelOfFields(reflect.ValueOf(s)),
		// These values are newer than their fields.
		levelIf(s.UsesWatchdogProof(), levelWatchdog),
		levelIf(s.sealsPlaces(), levelBackupSecrets),
		levelIf(s.usesSCSINames(), levelSCSINames),
		levelIf(s.usesAutoMapper(), levelHostSettings),
		levelIf(s.usesContainerLogin(), levelSafeDefaults),
		levelIf(s.PowerOn && s.Manager == ManagerPacemaker, levelPatience),
		levelIf(s.Power != nil && s.Manager == ManagerPacemaker, levelPatience),
	)
}

// levelOfFields returns the highest level of the fields that are set in v, at any depth.
func levelOfFields(v reflect.Value) int {
	level := levelInitial
	switch v.Kind() {
	case reflect.Pointer:
		return levelOfFields(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			level = max(level, levelOfFields(v.Index(i)))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			isEmptyList := value.Kind() == reflect.Slice && value.Len() == 0
			if field.IsExported() && !value.IsZero() && !isEmptyList {
				level = max(level, levelOfField(v.Type(), field.Name), levelOfFields(value))
			}
		}
	}
	return level
}

// levelOfField returns the level from settingLevels. A field that is missing there gets a level that no cluster has
// reached, so the document is refused before it can halt a member.
func levelOfField(in reflect.Type, name string) int {
	level, isListed := settingLevels[in][name]
	if !isListed {
		return Level + 1
	}
	return level
}
