package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

var (
	tableHeader = regexp.MustCompile(`^\s*\[\s*["']?([^\]"'\s]*)`)
	// stringSetting matches a line that assigns a string. Its groups are the text before the string, the key, and the
	// text after the string.
	stringSetting = regexp.MustCompile(`(?s)^(\s*([^=#]+?)\s*=\s*)(?:"(?:[^"\\]|\\.)*"|'[^']*')(.*)$`)
	keyDecoration = strings.NewReplacer(" ", "", "\t", "", `"`, "", "'", "")
)

// WithCephUser returns the text of a node file with another Ceph user and keyring. Comments and all other settings
// are unchanged. file is the name that problems show.
func WithCephUser(text, file, user, keyring string) (string, error) {
	want, err := ParseNode(text, file)
	if err != nil {
		return "", err
	}
	want.Ceph.User = user
	want.Ceph.Keyring = keyring
	edited := setCephKey(setCephKey(text, "user", user), "keyring", keyring)
	if got, err := ParseNode(edited, file); err != nil || !reflect.DeepEqual(got, want) {
		return "", fmt.Errorf("can't edit the Ceph settings in %s: write them below a line [ceph], with one setting on each line", file)
	}
	return edited, nil
}

// setCephKey replaces or adds a key of the table [ceph]. The caller must check the result, because this function
// knows only the usual notations.
func setCephKey(text, key, value string) string {
	newline := "\n"
	if strings.Contains(text, "\r\n") {
		newline = "\r\n"
	}
	if !strings.HasSuffix(text, "\n") {
		text += newline
	}
	lines := slices.Collect(strings.Lines(text))
	setting := key + " = " + quoteTOML(value) + newline
	insertAt := -1
	table := ""
	for i, line := range lines {
		if header := tableHeader.FindStringSubmatch(line); header != nil {
			table = header[1] + "."
			if table == "ceph." {
				insertAt = i + 1
			}
			continue
		}
		parts := stringSetting.FindStringSubmatch(line)
		if parts == nil {
			continue
		}
		name := table + keyDecoration.Replace(parts[2])
		if name == "ceph."+key {
			lines[i] = parts[1] + quoteTOML(value) + parts[3]
			return strings.Join(lines, "")
		}
		isDotted := table == "" && strings.HasPrefix(name, "ceph.")
		if isDotted && insertAt < 0 {
			insertAt = i + 1
			setting = "ceph." + setting
		}
	}
	if insertAt < 0 {
		return text + newline + "[ceph]" + newline + setting
	}
	return strings.Join(slices.Insert(lines, insertAt, setting), "")
}
