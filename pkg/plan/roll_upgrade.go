package plan

import (
	_ "embed"
	"slices"
)

//go:embed roll_upgrade.sh
var upgradeScript string

// UpgradeCommand returns the command of `keepone roll --upgrade`. It needs only a shell and apt, so that a node with an
// older version of keepone runs it in the same way.
func UpgradeCommand() []string { return []string{"sh", "-c", upgradeScript, "keepone-upgrade"} }

// IsUpgrade reports whether the command is UpgradeCommand of this version.
func (r StartRoll) IsUpgrade() bool { return slices.Equal(r.Command, UpgradeCommand()) }
