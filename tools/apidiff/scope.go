package main

import (
	"path"
	"slices"
	"strings"
)

// variableConstants lists the constants whose value may differ from the baseline, each with the reason
// why that breaks no program. Their names and types are still compared.
var variableConstants = map[string]string{
	"pkg/core.Level":              "it is the highest level that a build knows, and rises with each new feature",
	"pkg/core.DefaultGuestsAfter": "it is the default of a setting, which a program reads so that it need not know the value",
}

// testHelpers lists the packages that only serve tests although their name does not end in "test".
var testHelpers = []string{"pkg/cluster/api/pipenet", "pkg/node/activate/takeover/fakelun"}

// cgoTrees lists the folders whose packages need the headers of Ceph or LXC.
var cgoTrees = []string{"pkg/drive/lxc", "pkg/drive/rbd", "pkg/volume/helper"}

// isPublic reports whether other modules may rely on the package in a folder of the checkout.
func isPublic(folder string) bool {
	if !strings.HasPrefix(folder, "pkg/") || slices.Contains(strings.Split(folder, "/"), "internal") {
		return false
	}
	return !strings.HasSuffix(path.Base(folder), "test") && !slices.Contains(testHelpers, folder)
}

func needsCgo(folder string) bool {
	return slices.ContainsFunc(cgoTrees, func(tree string) bool {
		return folder == tree || strings.HasPrefix(folder, tree+"/")
	})
}
