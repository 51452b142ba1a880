//go:build lab

package cases

import (
	"testing"

	"github.com/keepone-ha/keepone/test/lab/labtest"
	_ "github.com/keepone-ha/keepone/test/vmlab" // virtual machines as nodes
)

func TestMain(m *testing.M) { labtest.Main(m, All()) }

// TestLab runs all cases on real clusters, each as a subtest: -run 'TestLab/i6/stopped-holder'.
func TestLab(t *testing.T) { labtest.Run(t, "../../build", selection()) }
