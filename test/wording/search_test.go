package wording

import (
	"go/ast"
	"regexp"
	"slices"
	"testing"
)

// searches are the functions whose string arguments are looked for in another string.
var searches = []string{
	"strings.Contains", "strings.HasPrefix", "strings.HasSuffix", "strings.Index", "strings.LastIndex",
	"strings.Cut", "strings.CutPrefix", "strings.CutSuffix", "strings.TrimPrefix", "strings.TrimSuffix",
	"strings.Split", "strings.SplitN", "strings.SplitSeq", "strings.Replace", "regexp.MustCompile",
}

// readOtherText maps the files and folders that may search for words to what they read. None of that is a message for people that keepone has worded.
var readOtherText = map[string]string{
	"pkg/history/author.go": "the stored name of a request's author",

	"pkg/driver":  "the output of other programs, and files of the kernel",
	"pkg/network": "the output of other programs, and files of the kernel",
	"pkg/storage": "the output of other programs, and files of the kernel",

	"cmd/keepone-notify/mail.go":        "errors of the mail library and of SMTP servers",
	"fencing/fence_keepone/corosync.go": "the output of corosync-cmapctl",
	"pkg/config/setting.go":             "the reference of a setting, whose first sentence becomes a comment",
	"pkg/config/toml.go":                "errors of the TOML library",
	"pkg/cluster/pki/invitation.go":     "a command line that an operator has pasted",
	"pkg/install/adopt":                 "the output of rsync and systemctl",
	"pkg/install/bridge/ifupdown.go":    "/etc/network/interfaces",
	"pkg/install/remote/facts.go":       "the output of keepone --version on another machine",
	"pkg/node/guard/client.go":          "the guard's line protocol",
	"pkg/node/release/cgroup.go":        "cgroup.events",
	"pkg/node/helper/cgroup.go":         "cgroup.events",
	"pkg/opennebula/repairs.go":         "a command line",
	"pkg/web/page/vm_details.go":        "a command line",

	"pkg/pacemaker/ocf/node/attributes.go": "the output of attrd_updater",
	"pkg/volume/source/unpack.go":          "the output of tar and cp",
	"pkg/opennebula/vmfiles/vmfiles.go":    "the line protocol of keepone-host vm-files",
}

// words matches a part of a sentence: a word beside a space, or the end of a sentence.
var words = regexp.MustCompile(`[a-z]{2}:? | [a-z]{2}|^\. $`)

// searchedWords returns the words that a call looks for, or "".
func searchedWords(call *ast.CallExpr) string {
	if !slices.Contains(searches, calledName(call)) {
		return ""
	}
	found := ""
	for _, argument := range call.Args[min(1, len(call.Args)-1):min(2, len(call.Args))] {
		ast.Inspect(argument, func(node ast.Node) bool {
			if text, isString := stringValue(node); isString && words.MatchString(text) {
				found = text
			}
			return true
		})
	}
	return found
}

func TestNoCodeSearchesForWords(t *testing.T) {
	used := map[string]bool{}
	for _, file := range productFiles(t, "pkg", "cmd", "fencing", "resource-agents") {
		ast.Inspect(file.syntax, func(node ast.Node) bool {
			call, isCall := node.(*ast.CallExpr)
			if !isCall || searchedWords(call) == "" {
				return true
			}
			for path := range readOtherText {
				if file.isBelow(path) {
					used[path] = true
					return true
				}
			}
			t.Errorf("%s searches for %q. Pass a typed fact instead. If the text is not a message of keepone, add the file to readOtherText",
				file.positions.Position(call.Pos()), searchedWords(call))
			return true
		})
	}
	for path := range readOtherText {
		if !used[path] {
			t.Errorf("%s searches for no words: remove it from readOtherText", path)
		}
	}
}
