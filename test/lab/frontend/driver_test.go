package main

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// deploy creates a guest with the next ID on the first host.
func (s *site) deploy(template string) {
	s.t.Helper()
	s.call("one.vm.allocate", template, true)
	s.call("one.vm.deploy", len(s.vms)-1, 0, false, sharedDatastore, "")
	synctest.Wait()
}

func TestDeploymentMayGetNoResponseAfterItsLoginHasEnded(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.logIn = func(string, string) error { return errLoginEnded }
		s.deploy("")
		s.deploy("")
		time.Sleep(time.Hour)
		s.is(0, stateActive, lcmBoot, "a")
		s.is(1, stateActive, lcmBootFailure, "a")
	})
}

func TestDriverQueue(t *testing.T) {
	for driver, atOnce := range map[string]int{"qemu": 1, "kvm": driverThreads} {
		inSite(t, nil, func(s *site) {
			s.call("one.host.allocate", "a", driver, driver, 0)
			s.logIn = func(string, string) error { time.Sleep(time.Minute); return nil }
			for range 2*atOnce + 1 {
				s.deploy("")
			}
			time.Sleep(time.Second)
			for _, want := range []int{atOnce, 2 * atOnce, 2*atOnce + 1} {
				time.Sleep(time.Minute)
				if got := strings.Count(s.call("one.vmpool.info"), "<LCM_STATE>3<"); got != want {
					t.Errorf("%s: %d guests run, expected %d", driver, got, want)
				}
			}
		})
	}
}

func TestPrologCostsTimeForEachDisk(t *testing.T) {
	inSite(t, []string{"a", "b"}, func(s *site) {
		s.call("one.host.update", 1, "LAB_PROLOG = 10s", 1)
		s.deploy("LAB_DISKS = 1")
		s.deploy("LAB_DISKS = 4")
		s.kill("a")
		time.Sleep(3 * hostSilence)
		s.call("one.vm.migrate", 0, 1)
		s.call("one.vm.migrate", 1, 1)
		time.Sleep(10500 * time.Millisecond)
		s.is(0, stateActive, lcmPrologUnknown, "b")
		time.Sleep(3 * time.Second)
		s.is(0, stateActive, lcmRunning, "b")
		s.is(1, stateActive, lcmPrologUnknown, "b")
		time.Sleep(time.Second)
		s.is(1, stateActive, lcmRunning, "b")
	})
}

func TestManualDeploymentTakesTheDisabledLocalDatastore(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.vm.allocate", "NAME = manual", true)
		s.responds("Error getting datastore [7]", "one.vm.deploy", 0, 0, false, 7, "")
		s.call("one.vm.deploy", 0, 0, false, -1, "")
		s.call("one.vm.allocate", "NAME = scheduled", false)
		time.Sleep(monitorInterval)
		s.responds("<TM_MAD>ssh</TM_MAD><DS_ID>0</DS_ID>", "one.vm.info", 0)
		s.responds("<TM_MAD>ceph</TM_MAD><DS_ID>100</DS_ID>", "one.vm.info", 1)
	})
}

func TestVMOutlivesItsShutdownAfterAReportWithoutDeployID(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.deploy("")
		s.deploy("")
		var packed bytes.Buffer
		w := zlib.NewWriter(&packed)
		_, _ = w.Write([]byte(`VM=[ID=0,STATE="UNCHANGED"]` + "\n" + `VM=[ID=1,DEPLOY_ID="one-1",STATE="UNCHANGED"]`))
		_ = w.Close()
		if err := s.report("STATE_VM SUCCESS 0 0 " + base64.StdEncoding.EncodeToString(packed.Bytes())); err != nil {
			t.Fatal(err)
		}
		s.call("one.vm.action", "terminate", 0)
		s.call("one.vm.action", "terminate", 1)
		synctest.Wait()
		s.is(0, stateDone, lcmInit, "a")
		s.is(1, stateDone, lcmInit, "a")
		if running, _ := s.obey(t.Context(), "a", orderList); !slices.Equal(running, []int{0}) {
			t.Errorf("the host runs %v", running)
		}
	})
}
