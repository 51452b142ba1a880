package ssh

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeSudo behaves as sudo 1.9 for the flags in use. $NEEDS is the password, "none" or "no sudo".
const fakeSudo = `#!/bin/sh
for flag; do
	shift
	case $flag in
	-n) [ "$NEEDS" = none ] || { echo "sudo: a password is required" >&2; exit 1; } ;;
	-S) IFS= read -r given; [ "$given" = "$NEEDS" ] || { echo "sudo: 1 incorrect password attempt" >&2; exit 1; } ;;
	--) exec env -u SSH_CONNECTION UID_THERE=0 "$@" ;;
	esac
done
`

// loginAs makes ssh run its command here, as a user with an ID.
func loginAs(t *testing.T, uid, sudoNeeds string) Client {
	t.Helper()
	bin := t.TempDir()
	for name, text := range map[string]string{
		"ssh":  "#!/bin/sh\nfor last; do :; done\nSSH_CONNECTION='a b c d' exec sh -c \"$last\"\n",
		"id":   "#!/bin/sh\necho $UID_THERE\n",
		"sudo": fakeSudo,
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("UID_THERE", uid)
	t.Setenv("NEEDS", sudoNeeds)
	return Client{Destination: "n2"}
}

func TestCommandsRunAsRootWithTheirOwnInput(t *testing.T) {
	for name, c := range map[string]struct {
		uid, needs string
		prompts    int
	}{
		"root":                    {"0", "secret", 0},
		"sudo without a password": {"1000", "none", 0},
		"sudo with a password":    {"1000", "it's $ecret", 1},
	} {
		t.Run(name, func(t *testing.T) {
			prompts := 0
			client, err := loginAs(t, c.uid, c.needs).BecomeRoot(t.Context(), io.Discard, func() (string, error) {
				prompts++
				return c.needs, nil
			})
			if err != nil || prompts != c.prompts {
				t.Fatalf("%d prompts: %v", prompts, err)
			}
			const line, want = `echo "$(id -u) $SSH_CONNECTION $(cat)"`, "0 a b c d input\n"
			var out strings.Builder
			if err := client.Run(t.Context(), Command{Line: line, Stdin: strings.NewReader("input"), Stdout: &out}); err != nil || out.String() != want {
				t.Errorf("Run prints %q: %v", out.String(), err)
			}
			session, err := client.Start(t.Context(), line, io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			_, err = io.WriteString(session.Stdin, "input")
			err = errors.Join(err, session.Stdin.Close())
			printed, _ := io.ReadAll(session.Stdout)
			if err = errors.Join(err, session.Wait()); err != nil || string(printed) != want {
				t.Errorf("the session prints %q: %v", printed, err)
			}
		})
	}
}

func TestWrongPasswordIsNamed(t *testing.T) {
	_, err := loginAs(t, "1000", "secret").BecomeRoot(t.Context(), io.Discard, func() (string, error) { return "wrong", nil })
	if err == nil || !strings.Contains(err.Error(), "incorrect password") {
		t.Errorf("the error is %v", err)
	}
}

func TestCommandDoesNotRunAsAnotherUser(t *testing.T) {
	client := loginAs(t, "1000", "secret")
	client.Sudo = &Sudo{}
	var out strings.Builder
	if err := client.Run(t.Context(), Command{Line: "echo ran", Stdout: &out}); !errors.Is(err, ErrNoSudo) || out.Len() > 0 {
		t.Errorf("it prints %q: %v", out.String(), err)
	}
}
