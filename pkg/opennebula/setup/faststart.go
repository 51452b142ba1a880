package setup

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart"
)

// systemdDir exists if systemd is the container's init.
const systemdDir = "/run/systemd/system"

const mariaDBDir = "/etc/mysql/"

// startFiles is what the container has of the files for a fast start.
type startFiles struct {
	systemd   bool
	present   []debian.BootFile
	different []debian.BootFile // or missing
}

func (f *FrontEnd) readStartFiles(ctx context.Context) (startFiles, error) {
	all, paths := faststart.All(), []string{systemdDir}
	for _, file := range all {
		paths = append(paths, file.Path)
	}
	found, err := f.Files.Look(ctx, paths...)
	if err != nil {
		return startFiles{}, err
	}
	have := startFiles{systemd: found[0].Kind == oned.KindDir}
	for i, is := range found[1:] {
		if is.Kind == oned.KindFile {
			have.present = append(have.present, all[i])
		}
		if is.Sum != oned.Sum(all[i].Text) || is.Mode != modeOf(all[i]) {
			have.different = append(have.different, all[i])
		}
	}
	return have, nil
}

func modeOf(file debian.BootFile) string { return fmt.Sprintf("%o", file.Mode()) }

// putStart installs the files for a fast start. The program must be there already.
func (f *FrontEnd) putStart(ctx context.Context) (string, error) {
	have, err := f.readStartFiles(ctx)
	if err != nil || !have.systemd || len(have.different) == 0 {
		return "", err
	}
	for _, file := range have.different {
		if err := f.Files.MakeDir(ctx, path.Dir(file.Path)); err != nil {
			return "", fmt.Errorf("create %s: %w", path.Dir(file.Path), err)
		}
		if err := f.Files.Put(ctx, oned.User{}, file.Path, modeOf(file), file.Text, ""); err != nil {
			return "", fmt.Errorf("install %s: %w", file.Path, err)
		}
	}
	return "Installed the fast start: from the next start on, systemd starts oned first, and its drivers load at the same time.", f.reload(ctx)
}

func (f *FrontEnd) removeStart(ctx context.Context) (string, error) {
	have, err := f.readStartFiles(ctx)
	if err != nil || len(have.present) == 0 {
		return "", err
	}
	for _, file := range slices.Backward(have.present) {
		if err := f.Files.Remove(ctx, oned.User{}, file.Path); err != nil {
			return "", fmt.Errorf("remove %s: %w", file.Path, err)
		}
		if strings.HasPrefix(file.Path, mariaDBDir) {
			continue // MariaDB does not start if a directory is missing that its configuration includes
		}
		if err := f.Files.RemoveDir(ctx, path.Dir(file.Path)); err != nil {
			return "", fmt.Errorf("remove %s: %w", path.Dir(file.Path), err)
		}
	}
	if have.systemd {
		err = f.reload(ctx)
	}
	return "Removed the fast start.", err
}

// reload makes systemd read its units again. It restarts nothing.
func (f *FrontEnd) reload(ctx context.Context) error {
	code, output, err := f.exec(ctx, []string{"/bin/systemctl", "daemon-reload"})
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, xmlrpc.Excerpt(output))
	}
	if err != nil {
		return fmt.Errorf("run `systemctl daemon-reload` in the container: %w", err)
	}
	return nil
}

func (f *FrontEnd) exec(ctx context.Context, argv []string) (int, string, error) {
	return f.Files.Exec(ctx, oned.User{}, argv, nil)
}

// checkStart checks the files of the fast start, and the drivers. These files may be missing from a valid setup by another
// version of keepone.
func (f *FrontEnd) checkStart(ctx context.Context, program oned.File) ([]api.Check, error) {
	have, err := f.readStartFiles(ctx)
	if err != nil {
		return nil, err
	}
	check := api.Check{What: "start", OK: true}
	switch otherVersion := program.Kind == oned.KindFile && program.Sum != oned.Sum(f.Program); {
	case !have.systemd:
		check.Text = "the container has no systemd, so keepone leaves the start of OpenNebula as it is"
	case len(have.different) == 0:
		check.Text = "systemd starts oned first, and its drivers load at the same time"
		return []api.Check{check, f.checkDrivers(ctx)}, nil
	case otherVersion:
		check.Text = "the fast start of this version of keepone is not installed. To install it, run " + f.again()
	default:
		check.OK, check.Text = false, have.different[0].Path+" is missing or changed, so OpenNebula may start slowly. Run "+f.again()
	}
	return []api.Check{check}, nil
}

func (f *FrontEnd) checkDrivers(ctx context.Context) api.Check {
	check := api.Check{What: "drivers"}
	switch failed, err := FailedDrivers(ctx, f.exec); {
	case err != nil:
		check.Text = fmt.Sprintf("`%s drivers` does not run in the container: %v", program, err)
	case len(failed) > 0:
		check.Text = strings.Join(failed, ", ") + ". To find the cause: " + opennebula.DriverAdvice
	default:
		check.OK, check.Text = true, "none has failed"
	}
	return check
}
