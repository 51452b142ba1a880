package volume

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// lowerCaseKeys seals a key by writing it in lower case.
type lowerCaseKeys struct{ requests.Keys }

func (lowerCaseKeys) Seal(text string) (string, error)     { return strings.ToLower(text), nil }
func (lowerCaseKeys) Unseal(sealed string) (string, error) { return strings.ToUpper(sealed), nil }

// keyTest is a cluster with a real directory.
type keyTest struct {
	*Server
	t       *testing.T
	cluster *requeststest.OneMember
	place   core.BackupPlace
	// isCutOff makes the daemon lose the helper's result.
	isCutOff bool
}

func newKeyTest(t *testing.T, level int, path string) *keyTest {
	t.Helper()
	cluster := &requeststest.OneMember{Has: core.State{Level: level, Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}}}
	k := &keyTest{t: t, cluster: cluster, place: core.BackupPlace{To: path}}
	k.Server = &Server{Server: &requests.Server{Cluster: cluster, Keys: lowerCaseKeys{}, Log: slog.New(slog.DiscardHandler)}, Jobs: Jobs{BackUp: k.helper}}
	return k
}

func (k *keyTest) helper(_ context.Context, job BackupJob, each func(BackupNews) error) error {
	open := backup.Open
	if job.Prepare {
		open = backup.Prepare
	}
	dir, err := open(job.Place.To, job.Place.Key)
	switch {
	case k.isCutOff:
		return helper.ErrControl
	case err != nil && !(errors.Is(err, backup.ErrNotEncrypted) && job.MayBePlain):
		return &fault.Failure{Code: fault.CodeBackupTarget, Message: backup.Explain(job.Place.To, err)}
	}
	return each(BackupNews{Prepared: &Prepared{Key: dir.Key()}})
}

func (k *keyTest) prepare(supplied string) (Prepared, error) {
	return k.prepareDirectory(k.t.Context(), BackupJob{Place: core.BackupPlace{To: k.place.To, Key: supplied}, Prepare: true}, func(string) {})
}

// keyOfBackup returns the key that the next backup gets.
func (k *keyTest) keyOfBackup() (string, error) {
	run := &backupRun{server: k.Server, job: BackupJob{Place: k.place}}
	err := run.findKey(k.t.Context())
	return run.job.Place.Key, err
}

// problems returns the status's problems of backups, as a caller sees them.
func (k *keyTest) problems() string {
	snapshot := api.Snapshot{State: requests.WithoutSecrets(k.cluster.State())}
	st := status.Status{Services: []status.Service{{Name: "one"}}}
	BackupOf.Set(&st.Services[0].Extra, &NewestBackup{Time: "2026-01-01T00:00:00Z"})
	var list status.Problems
	problems(snapshot, st, &list)
	var texts []string
	for _, p := range list.All() {
		texts = append(texts, fmt.Sprint(p.Severity, ": ", p.Text))
	}
	return strings.Join(texts, "\n")
}

func TestKeyIsAProblemUntilItIsSaved(t *testing.T) {
	k := newKeyTest(t, core.Level, t.TempDir())
	prepared, err := k.prepare("")
	if err != nil || prepared.Key == "" || !strings.Contains(k.problems(), "only the cluster has the key") {
		t.Fatalf("%v, with the problems %q", err, k.problems())
	}
	if public := fmt.Sprint(requests.WithoutSecrets(k.cluster.State())); strings.Contains(strings.ToUpper(public), prepared.Key) {
		t.Error("a caller sees the key")
	}
	if strings.Contains(fmt.Sprint(k.cluster.State()), prepared.Key) {
		t.Error("the key is not sealed")
	}
	other, _ := backup.NewKey()
	if _, err := k.backupKey(t.Context(), requests.Caller{}, KeyRequest{To: k.place.To, Saved: other}, nil); !rpc.IsRefused(err) || k.problems() == "" {
		t.Errorf("another key counts as saved: %v", err)
	}
	if _, err := k.backupKey(t.Context(), requests.Caller{}, KeyRequest{To: k.place.To + "/", Saved: prepared.Key}, nil); err != nil {
		t.Fatal(err)
	}
	if again, err := k.prepare(""); err != nil || again != prepared || k.problems() != "" {
		t.Errorf("prepared twice: %v, with the problems %q", err, k.problems())
	}

	rebuilt := newKeyTest(t, core.Level, k.place.To)
	if _, err := rebuilt.prepare(""); !rpc.IsRefused(err) {
		t.Errorf("another cluster without the key: %v", err)
	}
	_, err = rebuilt.prepare(prepared.Key)
	if place, _ := rebuilt.openPlace(k.place); err != nil || place.Key != prepared.Key || rebuilt.problems() != "" {
		t.Errorf("another cluster with the key: %v, with the problems %q", err, rebuilt.problems())
	}
}

func TestInterruptedPreparationLosesNoKey(t *testing.T) {
	k := newKeyTest(t, core.Level, t.TempDir())
	k.isCutOff = true
	if _, err := k.prepare(""); err == nil {
		t.Fatal("it was not interrupted")
	}
	k.isCutOff = false
	if key, err := k.keyOfBackup(); err != nil || key == "" || !strings.Contains(k.problems(), "only the cluster has the key") {
		t.Errorf("%v, with the problems %q", err, k.problems())
	}
}

func TestEncryptedDirectoryNeverBecomesPlain(t *testing.T) {
	k := newKeyTest(t, core.Level, t.TempDir()+"/backups")
	_, err := k.prepare("")
	if err := errors.Join(err, os.RemoveAll(k.place.To)); err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Prepare(k.place.To, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := k.prepare(""); !rpc.IsRefused(err) || !strings.Contains(err.Error(), "should be encrypted") {
		t.Errorf("got %v", err)
	}
}

func TestNoEncryptionBeforeTheFinalization(t *testing.T) {
	k := newKeyTest(t, core.OldestLevel, t.TempDir())
	if prepared, err := k.prepare(""); err != nil || prepared.Key != "" {
		t.Errorf("older nodes can't use the directory: %v", err)
	}
	if _, err := k.prepareDirectory(t.Context(), BackupJob{Place: k.place, Encrypt: true}, nil); !rpc.IsRefused(err) {
		t.Errorf("a conversion: %v", err)
	}
	k.cluster.Change(func(s *core.State) { s.Level = core.Level })
	_, err := k.prepare("")
	if key, failed := k.keyOfBackup(); errors.Join(err, failed) != nil || key != "" {
		t.Errorf("the plain directory after the finalization: %v, %v", err, failed)
	}
	k.noteBackup(t.Context(), "one", backupResult{Time: time.Now(), To: k.place.To, Plain: true})
	if !strings.Contains(k.problems(), "are not encrypted") {
		t.Errorf("got the problems %q", k.problems())
	}
	if err := k.noteEncrypted(t.Context(), k.place.To); err != nil || k.problems() != "" {
		t.Errorf("after a conversion: %v, with the problems %q", err, k.problems())
	}
}

func TestDamageInTheStatus(t *testing.T) {
	k := newKeyTest(t, core.Level, "/mnt")
	k.noteBackup(t.Context(), "one", backupResult{Time: time.Now(), To: "/mnt"})
	for i, step := range []struct {
		found backup.Health
		want  core.Severity
	}{
		{backup.Health{Unusable: 2, NewestIsLost: true}, core.SeverityWarning},
		{backup.Health{Unusable: 2, NewestIsLost: true}, core.SeverityWarning},
		{backup.Health{Unusable: 2}, core.SeverityInfo},
		{backup.Health{Unusable: 3}, core.SeverityWarning},
		{backup.Health{}, ""},
	} {
		k.noteHealth(t.Context(), "one", k.place, step.found)
		if got, _, _ := strings.Cut(k.problems(), ":"); got != string(step.want) {
			t.Errorf("step %d has the problems %q", i, k.problems())
		}
	}
}

func TestManifestHasNoCommentsOrArguments(t *testing.T) {
	k := newKeyTest(t, core.Level, "/mnt")
	k.cluster.Change(func(s *core.State) {
		s.Document.Text = "# password = \"hunter2\"\n[[service]]\n[[service.probe]]\ncommand = [\"mysqladmin\", \"-phunter2\"] # hunter2\n"
	})
	run, err := k.newBackup(requests.Caller{}, BackupRequest{Service: "one", Place: k.place, Keep: 1})
	if err != nil {
		t.Fatal(err)
	}
	if document := run.job.Document; strings.Contains(document, "hunter2") || !strings.Contains(document, "mysqladmin") {
		t.Errorf("the document is %q", document)
	}
}
