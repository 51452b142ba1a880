package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Paths in the container. Those of OpenNebula are the same in all packages of OpenNebula 6 and 7.
const (
	programDir = "/usr/local/lib/keepone"
	program    = programDir + "/keepone-host"
	hooksDir   = "/var/lib/one/remotes/hooks/ft"
	hookScript = hooksDir + "/host_error.rb"
	script     = hooksDir + "/fence_host.sh"
	backup     = script + ".before-keepone"
	socket     = "/dev/keepone/keepone.sock"
)

// maxBackups is how many scripts are kept beside the installed one.
const maxBackups = 5

// scriptText is the script that OpenNebula's host hook runs to fence a host.
const scriptText = `#!/bin/sh
# Installed by "keepone opennebula setup". OpenNebula's host hook runs it with the host on standard
# input. It ends with 0 only if the host is certainly off, so that its VMs can start elsewhere.
exec ` + program + ` fence
`

// FrontEnd is an OpenNebula whose container runs on this node.
type FrontEnd struct {
	Service core.ServiceName
	API     *oned.Client
	Files   oned.Files
	Program []byte // keepone-host of this node
}

// files is what the container has.
type files struct {
	program, hookScript, script, hooksDir, socket oned.File

	backups []oned.File // the oldest first. The last ones may not exist
}

// lastBackup returns the newest backup for which ok is true, and -1 without one.
func (f files) lastBackup(ok func(oned.File) bool) int {
	last := -1
	for n, file := range f.backups {
		if ok(file) {
			last = n
		}
	}
	return last
}

func (f *FrontEnd) readFiles(ctx context.Context) (files, error) {
	paths := []string{program, hookScript, script, hooksDir, socket}
	for n := range maxBackups {
		paths = append(paths, backupPath(n))
	}
	found, err := f.Files.Look(ctx, paths...)
	if err != nil {
		return files{}, err
	}
	return files{found[0], found[1], found[2], found[3], found[4], found[5:]}, nil
}

// backupPath returns the name of the n-th backup of the script.
func backupPath(n int) string {
	if n == 0 {
		return backup
	}
	return fmt.Sprintf("%s-%d", backup, n+1)
}

// ErrNoOpenNebula means that the container has no OpenNebula, or not where its packages install it.
var ErrNoOpenNebula = errors.New("the container has no " + hookScript + ": install OpenNebula from its packages first")

// Setup installs what is missing or different, and returns what it did.
func (f *FrontEnd) Setup(ctx context.Context, pause *int) ([]string, error) {
	hooks, err := f.API.Hooks(ctx) // first, because a wrong password must not leave half of the setup
	if err != nil {
		return nil, err
	}
	have, err := f.readFiles(ctx)
	if err != nil {
		return nil, err
	}
	if have.hookScript.Kind != oned.KindFile || have.hooksDir.Kind != oned.KindDir {
		return nil, ErrNoOpenNebula
	}
	return carryOut(nil,
		func() (string, error) { return f.putProgram(ctx, have) },
		func() (string, error) { return f.putScript(ctx, have) },
		func() (string, error) { return f.putHook(ctx, hooks, pause) },
		func() (string, error) { return f.putStart(ctx) },
	)
}

// carryOut runs steps until one fails, and adds what each one did to did.
func carryOut(did []string, steps ...func() (string, error)) ([]string, error) {
	for _, step := range steps {
		text, err := step()
		if text != "" {
			did = append(did, text)
		}
		if err != nil {
			return did, err
		}
	}
	return did, nil
}

func (f *FrontEnd) putProgram(ctx context.Context, have files) (string, error) {
	if have.program.Sum == oned.Sum(f.Program) && have.program.Mode == "755" {
		return "", nil
	}
	if err := f.Files.MakeDir(ctx, programDir); err != nil {
		return "", fmt.Errorf("create %s: %w", programDir, err)
	}
	if err := f.Files.Put(ctx, oned.User{}, program, "755", f.Program, ""); err != nil {
		return "", fmt.Errorf("install %s: %w", program, err)
	}
	if have.program.Kind == oned.KindNone {
		return "Installed the program " + program + ".", nil
	}
	return "Updated the program " + program + ".", nil
}

// putScript installs keepone's script, and returns a message about the change. It keeps the current script as a backup, with
// its owner and mode.
func (f *FrontEnd) putScript(ctx context.Context, have files) (string, error) {
	if installed(have.script) {
		return "", nil
	}
	mode, keep := "755", ""
	switch have.script.Kind {
	case oned.KindFile:
		mode = executable(have.script.Mode)
		if !slices.ContainsFunc(have.backups, func(b oned.File) bool { return b.Sum == have.script.Sum }) {
			last := have.lastBackup(func(b oned.File) bool { return b.Kind != oned.KindNone })
			if last == maxBackups-1 {
				return "", fmt.Errorf("there are %d backups of %s already: remove those that you don't need, %s and others", maxBackups, script, backup)
			}
			keep = backupPath(last + 1)
		}
	case oned.KindNone:
	default:
		return "", fmt.Errorf("%s is not a regular file: replace it, then repeat the command", script)
	}
	if err := f.Files.Put(ctx, have.hooksDir.User, script, mode, []byte(scriptText), keep); err != nil {
		return "", fmt.Errorf("install %s: %w", script, err)
	}
	if keep == "" {
		return "Installed the script " + script + ".", nil
	}
	return "Installed the script " + script + ". The previous one is saved as " + keep + ".", nil
}

// installed reports whether the script is keepone's, and can be run.
func installed(have oned.File) bool {
	return have.Sum == oned.Sum([]byte(scriptText)) && have.Mode == executable(have.Mode)
}

// executable returns an octal mode with execute permission wherever it has read permission. The owner always has both.
func executable(mode string) string {
	var bits uint32
	if _, err := fmt.Sscanf(mode, "%o", &bits); err != nil {
		return "755"
	}
	bits |= 0o500
	return fmt.Sprintf("%o", bits|bits&0o444>>2)
}

// Remove reverts what Setup has installed, and returns what it did.
func (f *FrontEnd) Remove(ctx context.Context) ([]string, error) {
	hooks, err := f.API.Hooks(ctx)
	if err != nil {
		return nil, err
	}
	have, err := f.readFiles(ctx)
	if err != nil {
		return nil, err
	}
	var did []string
	for _, hook := range hooks { // the hook first: without it nothing runs the script
		if hook.Name != hookName || !runsHostError(hook) {
			continue
		}
		if err := f.API.DeleteHook(ctx, hook.ID); err != nil {
			return did, err
		}
		did = append(did, fmt.Sprintf("Removed the hook %s (%d).", hook.Name, hook.ID))
	}
	return carryOut(did,
		func() (string, error) { return f.removeScript(ctx, have) },
		func() (string, error) { return f.removeStart(ctx) },
		func() (string, error) { return f.removeProgram(ctx, have) },
	)
}

func (f *FrontEnd) removeProgram(ctx context.Context, have files) (string, error) {
	if have.program.Kind != oned.KindFile {
		return "", nil
	}
	if err := errors.Join(f.Files.Remove(ctx, oned.User{}, program), f.Files.RemoveDir(ctx, programDir)); err != nil {
		return "", fmt.Errorf("remove %s: %w", program, err)
	}
	return "Removed the program " + program + ".", nil
}

// removeScript restores the newest backup. A script that is not keepone's stays.
func (f *FrontEnd) removeScript(ctx context.Context, have files) (string, error) {
	last := have.lastBackup(func(b oned.File) bool { return b.Kind == oned.KindFile })
	switch {
	case have.script.Sum != oned.Sum([]byte(scriptText)):
		return "", nil
	case last < 0:
		if err := f.Files.Remove(ctx, have.hooksDir.User, script); err != nil {
			return "", fmt.Errorf("remove %s: %w", script, err)
		}
		return "Removed the script " + script + ".", nil
	}
	if err := f.Files.Move(ctx, have.hooksDir.User, backupPath(last), script); err != nil {
		return "", fmt.Errorf("restore %s: %w", script, err)
	}
	text := "Restored the previous script " + script + "."
	if last > 0 && have.backups[last-1].Kind == oned.KindFile {
		text += " An older one is left: " + backupPath(last-1) + "."
	}
	return text, nil
}
