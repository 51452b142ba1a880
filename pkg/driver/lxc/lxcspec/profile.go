package lxcspec

import (
	"path/filepath"
	"strings"
)

// ProfileName returns the name that LXC gives the generated AppArmor profile of the container in dir.
// LXC uses a hash instead of a name with more than 246 bytes. No path of keepone's is that long by
// default, and a profile with a wrong name is only compiled in vain.
func ProfileName(dir string) string {
	return "lxc-" + filepath.Base(dir) + "_<" + filepath.Dir(dir) + ">"
}

// ProfileFile returns the name that LXC uses for the profile's source file, for its file in the
// parser's cache, and for the container's AppArmor namespace.
func ProfileFile(dir string) string { return strings.ReplaceAll(ProfileName(dir), "/", "-") }

// DirOfProfile is the inverse of ProfileName. ok is false for a profile that LXC has not generated.
func DirOfProfile(profile string) (dir string, ok bool) {
	name, path, _ := strings.Cut(strings.TrimPrefix(profile, "lxc-"), "_<")
	dir = filepath.Join(strings.TrimSuffix(path, ">"), name)
	return dir, ProfileName(dir) == profile
}
