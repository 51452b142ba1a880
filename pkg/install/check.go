package install

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/install/adopt"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
)

// CheckNodeFile returns the settings in a node file, or refuses it with its problems.
func CheckNodeFile(path string) (config.NodeFile, error) {
	node, err := config.LoadNode(path)
	return node, console.AsInvalidDocument(err)
}

// CheckAnswers returns the keys of an answers file for init, join or adopt. It checks the syntax and the keys, because the
// values depend on the machine.
func CheckAnswers(c *console.Console, path string) ([]string, error) {
	answers, err := dialogue.New(c, path, slices.Concat(initKeys(), adopt.AnswerKeys()))
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(answers.Given)), nil
}
