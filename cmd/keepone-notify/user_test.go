package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestMainOfChild is the program in TestMessageIsNotSentAsRoot.
func TestMainOfChild(t *testing.T) {
	if os.Getenv("KEEPONE_TEST_MAIN") == "" {
		t.Skip("another test starts it")
	}
	os.Args = []string{"keepone-notify", "send"}
	main()
}

func TestMessageIsNotSentAsRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMainOfChild$")
	pid, status := make(chan int, 1), make(chan []byte, 1)
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", <-pid))
		status <- text
	}))
	defer target.Close()
	child.Env = append(os.Environ(), "KEEPONE_TEST_MAIN=1")
	child.Stdin = strings.NewReader(fmt.Sprintf(`{"url":"generic+%s/hook","title":"one"}`, target.URL))
	var out strings.Builder
	child.Stdout, child.Stderr = &out, &out
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	pid <- child.Process.Pid
	if err := child.Wait(); err != nil || len(status) == 0 {
		t.Fatalf("no message was sent: %v: %s", err, &out)
	}
	got := strings.Join(strings.Fields(string(<-status)), " ")
	for _, want := range []string{"Uid: 65534 65534 65534 65534", "Gid: 65534 65534 65534 65534", "CapEff: 0000000000000000"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in %s", want, got)
		}
	}
}
