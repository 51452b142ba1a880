package volume

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestVolumeJob checks which job a request gets. An adoption gets no volume while its service could
// start.
func TestVolumeJob(t *testing.T) {
	free := core.Service{}
	stopped := core.Service{Stopped: true}
	held := core.Service{Grant: &core.Grant{Node: "n1"}}
	for _, c := range []struct {
		name    string
		service core.Service
		request CreateRequest
		want    string // the job, or a part of the refusal
	}{
		{"create", free, CreateRequest{Size: 1, From: "/x"}, "create"},
		{"create without a source", free, CreateRequest{Size: 1}, "needs --size"},
		{"too small for XFS", free, CreateRequest{Service: "xfs", Size: 299 << 20, From: "/x"}, "XFS needs a volume of 300 MiB"},
		{"claim", free, CreateRequest{Claim: true}, "claim"},
		{"restore", free, CreateRequest{Restore: &core.BackupPlace{To: "/x"}}, "restore"},
		{"restore a running service", held, CreateRequest{Restore: &core.BackupPlace{To: "/x"}}, "keepone service stop one"},
		{"adoption", stopped, CreateRequest{Adoption: "1a", Size: 1}, "fill"},
		{"adoption into a LUN", stopped, CreateRequest{Service: "lun", Adoption: "1a", Size: 1}, "fill"},
		{"adoption into the LUN of a running service", held, CreateRequest{Service: "lun", Adoption: "1a"}, "is held by n1"},
		{"adoption ends", stopped, CreateRequest{Adoption: "1a"}, "complete"},
		{"adoption of a service that may start", free, CreateRequest{Adoption: "1a", Size: 1}, "keepone service stop one"},
		{"adoption of a running service", held, CreateRequest{Adoption: "1a", Size: 1}, "is held by n1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			specs := []core.ServiceSpec{{Name: "one"}, {Name: "xfs", Volume: core.VolumeSpec{FS: "xfs"}}, {Name: "lun", Volume: core.VolumeSpec{LUN: core.LUNPrefix + "6001"}}}
			state := core.State{Spec: core.Spec{Services: specs}, Services: map[core.ServiceName]core.Service{"one": c.service, "lun": c.service}}
			c.request.Service = cmp.Or(c.request.Service, "one")
			job, err := handled(&Server{Server: &requests.Server{Cluster: requeststest.Fixed{Has: state}}}).volumeJob(c.request)
			got := ""
			switch {
			case err != nil:
				got = err.Error()
			case job.Create != nil && job.Limit == 0 && job.StallLimit > 0:
				got = "create"
			case job.Claim != nil:
				got = "claim"
			case job.Fill != nil && job.Limit == 0:
				got = "fill"
			case job.Complete != nil:
				got = "complete"
			case job.Restore != nil && job.Limit == 0:
				got = "restore"
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// Only a restore or a claim that has passed its checks makes the next start compare the VMs.
func TestOnlyACheckedJobTurnsTheVolumeBack(t *testing.T) {
	requestsByCause := map[core.TurnCause]CreateRequest{
		core.TurnRestore: {Service: "one", Restore: &core.BackupPlace{To: "/backups"}},
		core.TurnClaim:   {Service: "one", Claim: true},
	}
	for cause, request := range requestsByCause {
		for _, outcome := range []string{"refused", "started meanwhile", "checked"} {
			synctest.Test(t, func(t *testing.T) {
				s, v := newWithVolume(t)
				if _, err := s.Do(t.Context(), operator, api.Request{Kind: core.RequestStop, Service: "one"}, requeststest.Ignore); err != nil {
					t.Fatal(err)
				}
				v.Led.Lock()
				v.Has.Spec.Services[0].Probes = []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "secret"}}
				v.Led.Unlock()
				s.Jobs.Run = func(ctx context.Context, job Job, _ func(JobProgress)) error {
					switch outcome {
					case "refused":
						return &fault.Failure{Code: fault.CodeBackupTarget, Message: "it contains no backups"}
					case "started meanwhile":
						v.put("c", core.PhaseStarting)
					}
					return job.BeforeChange(ctx)
				}
				_, err := s.changeVolume(t.Context(), operator, request, requeststest.Ignore)
				isTurned := v.State().Services["one"].TurnedBack.Cause == cause
				if want := outcome == "checked"; isTurned != want || (err == nil) != want {
					t.Errorf("%s, %s: turned back: %t, error: %v", cause, outcome, isTurned, err)
				}
			})
		}
	}
}

// handled returns s with its methods and its work.
func handled(s *Server) *Server {
	s.Handle()
	return s
}
