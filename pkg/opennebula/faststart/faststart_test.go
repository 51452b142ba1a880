package faststart

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/debian"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		t.Fatal(err)
	}
}

// TestScriptOfDrivers: keepone-host runs for the scripts that oned and onemonitord start, and for
// no other. The script continues whatever keepone-host does.
func TestScriptOfDrivers(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	const host, ran = "#!/bin/sh\n[ $2 = $PPID ] && echo $1 ${3##*/} \"$4\"; exit 1\n", "driver -t 15\nchild\n"
	for name, c := range map[string]struct{ parent, host, want string }{
		"oned":            {"oned", host, "start-driver one_tm -t 15\n" + ran},
		"onemonitord":     {"onemonitord", host, "start-driver one_tm -t 15\n" + ran},
		"another program": {"other", host, ran},
		"no keepone-host": {"oned", "", ran},
	} {
		dir := t.TempDir()
		write(t, dir+"/start-driver.sh", string(Drivers()[0].Text))
		write(t, dir+"/one_tm", "#!/bin/bash\necho driver \"$@\"\nbash -c 'echo child'\n")
		if c.host != "" {
			write(t, dir+"/keepone-host", c.host)
		}
		if err := os.Symlink(sh, dir+"/"+c.parent); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), dir+"/"+c.parent, "-c", `BASH_ENV=$0/start-driver.sh $0/one_tm "-t 15"; exit`, dir)
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != c.want {
			t.Errorf("%s: %q, %v", name, out, err)
		}
	}
}

// TestMariaDBIsLeftOut runs the condition of MariaDB's unit. In any doubt MariaDB starts.
func TestMariaDBIsLeftOut(t *testing.T) {
	condition := regexp.MustCompile(`(?s)ExecCondition=\+/bin/sh -c '(.*)'`).FindSubmatch(Boot()[1].Text)[1]
	const sqlite = "DB = [ BACKEND = \"sqlite\",\n TIMEOUT = 2500 ]\n# DB = [ BACKEND = \"mysql\",\n"
	for name, c := range map[string]struct {
		conf, databases, state string
		leftOut                bool
	}{
		"SQLite":           {sqlite, "mysql sys performance_schema", "initializing", true},
		"other spelling":   {"db=[\r\n\tbackend\t=\t\"SQLite\"]\r\n", "mysql opennebula", "starting", true},
		"after the boot":   {sqlite, "mysql", "running", false},
		"another database": {sqlite, "mysql mysql_of_wiki", "starting", false},
		"data elsewhere":   {sqlite, "", "starting", false},
		"MariaDB":          {"# DB = [ BACKEND = \"sqlite\" ]\nDB = [ BACKEND = \"mysql\" ]\n", "mysql opennebula", "starting", false},
		"both":             {sqlite + "DB = [ BACKEND = \"mysql\" ]\n", "mysql", "starting", false},
		"no OpenNebula":    {"", "mysql", "starting", false},
	} {
		dir := t.TempDir()
		if c.conf != "" {
			write(t, dir+"/etc/one/oned.conf", c.conf)
		}
		for database := range strings.FieldsSeq(c.databases) {
			write(t, dir+"/var/lib/mysql/"+database+"/db.opt", "")
		}
		script := strings.NewReplacer("/etc/", dir+"/etc/", "/var/", dir+"/var/", "systemctl is-system-running", "echo "+c.state).Replace(string(condition))
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput(); (err != nil) != c.leftOut {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
}

// TestStateForTransferScripts: the script that moves a VM gets its state from keepone-host, and otherwise from its own function.
func TestStateForTransferScripts(t *testing.T) {
	const (
		common = "function helper { :; }\nfunction lcm_state\n{\n\techo \"own ${1:-$VMID}\"\n}\n"
		script = "#!/bin/bash\nVMID=7\n. ${0%/*/*}/common.sh\nSTATE=$(lcm_state)\necho $STATE, $(lcm_state 8)\ntrap -p DEBUG\n"
		works  = "#!/bin/sh\n[ $1 = lcm-state ] && echo fast $2\n"
	)
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ script, host, want string }{
		"mv":                  {"mv", works, "fast 7, fast 8\n"},
		"another script":      {"clone", works, "own 7, own 8\n"},
		"keepone-host fails":  {"mv", "#!/bin/sh\necho no >&2; exit 1\n", "own 7, own 8\n"},
		"no keepone-host yet": {"mv", "", "own 7, own 8\n"},
	} {
		dir := t.TempDir()
		for _, file := range Drivers() {
			write(t, filepath.Join(dir, filepath.Base(file.Path)), string(file.Text))
		}
		write(t, dir+"/remotes/tm/common.sh", common)
		write(t, dir+"/remotes/tm/ceph/"+c.script, script)
		write(t, dir+"/one_tm", "#!/bin/bash\n${0%/*}/remotes/tm/ceph/"+c.script+"\n")
		if c.host != "" {
			write(t, dir+"/keepone-host", c.host)
		}
		if err := os.Symlink(sh, dir+"/oned"); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), dir+"/oned", "-c", `BASH_ENV=$0/start-driver.sh $0/one_tm; exit`, dir)
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != c.want {
			t.Errorf("%s: %q, %v", name, out, err)
		}
	}
}

// TestInputOfTheHookDriver: it gets oned's requests after keepone-host has exited, also if that fails.
func TestInputOfTheHookDriver(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]string{"#!/bin/sh\n[ $1 = hold-hooks ] && sleep 0.1 && echo $1 >$0.done; exit 1\n": "INIT hold-hooks\n", "": "INIT\n"} {
		dir := t.TempDir()
		write(t, dir+"/start-driver.sh", string(Drivers()[0].Text))
		write(t, dir+"/one_hm", "#!/bin/bash\nread line\necho $line $(cat ${0%/*}/*.done 2>/dev/null)\n")
		if host != "" {
			write(t, dir+"/keepone-host", host)
		}
		if err := os.Symlink(sh, dir+"/oned"); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), dir+"/oned", "-c", `BASH_ENV=$0/start-driver.sh $0/one_hm; exit`, dir)
		cmd.Stdin = strings.NewReader("INIT\n")
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("%q, %v", out, err)
		}
	}
}

// TestGeneratorOfMariaDB runs the generator. It leaves a unit alone unless all of its commands are known, and Galera is not used.
func TestGeneratorOfMariaDB(t *testing.T) {
	const (
		newer = "ExecStartPre=/bin/sh -c \"[ ! -e /usr/bin/galera_recovery ] && VAR= || \\\n VAR=x\"\nExecStart=/usr/sbin/mariadbd\n" +
			"ExecStartPost=/bin/rm -f /run/mysqld/wsrep-start-position\nExecStartPost=!/etc/mysql/debian-start\n"
		older = "ExecStartPre=/usr/bin/install -m 755 -o mysql -g root -d /var/run/mysqld\n" +
			"ExecStartPre=/bin/sh -c \"systemctl unset-environment _WSREP_START_POSITION\"\nExecStartPost=/etc/mysql/debian-start\n"
	)
	generator := Boot()[slices.IndexFunc(Boot(), func(f debian.BootFile) bool { return f.Mode() == 0o755 })]
	for name, c := range map[string]struct {
		files     map[string]string
		isChanged bool
	}{
		"a newer package":     {map[string]string{"/lib/systemd/system/mariadb.service": newer}, true},
		"an older package":    {map[string]string{"/lib/systemd/system/mariadb.service": older}, true},
		"Galera in a comment": {map[string]string{"/lib/systemd/system/mariadb.service": newer, "/etc/mysql/a/60.cnf": "#wsrep_on = ON\n"}, true},
		"Galera":              {map[string]string{"/lib/systemd/system/mariadb.service": newer, "/etc/mysql/a/60.cnf": " WSREP-ON=1\n"}, false},
		"an unknown command":  {map[string]string{"/lib/systemd/system/mariadb.service": newer + "ExecStartPre=/usr/libexec/prepare\n"}, false},
		"the operator's unit": {map[string]string{"/lib/systemd/system/mariadb.service": newer, "/etc/systemd/system/mariadb.service": newer}, false},
		"no unit":             {nil, false},
	} {
		dir, output := t.TempDir(), t.TempDir()
		write(t, dir+"/etc/mysql/debian-start", "")
		for path, text := range c.files {
			write(t, dir+path, text)
		}
		script := strings.NewReplacer(" /etc/", " "+dir+"/etc/", " /lib/", " "+dir+"/lib/").Replace(string(generator.Text))
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "generator", output).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s: %v: %s", name, err, out)
		}
		if _, err := os.Stat(output + "/mariadb.service.d/00-keepone.conf"); (err == nil) != c.isChanged {
			t.Errorf("%s: the drop-in: %v", name, err)
		}
	}
}
