//go:build lab

package cases

import (
	"testing"

	"github.com/keepone-ha/keepone/test/lab/labtest"
	_ "github.com/keepone-ha/keepone/test/lab/selftest" // the cases of the lab itself
	_ "github.com/keepone-ha/keepone/test/vmlab"        // virtual machines as nodes
)

func TestMain(m *testing.M) { labtest.Main(m) }

// TestLab runs all cases on real clusters, each as a subtest: -run 'TestLab/i6/stopped-holder'.
func TestLab(t *testing.T) { labtest.Run(t, "../../build", selection()) }
