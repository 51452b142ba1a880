package fenceagent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/keepone-ha/keepone/pkg/drive"
)

// libraryScript sends one request with the HTTP library of fence_redfish. The request arrives on standard input, where
// no other user can see its password.
const libraryScript = `
import json, sys, requests
ask = json.load(sys.stdin)
headers = {"Accept": "application/json", "OData-Version": "4.0"}
got = requests.get(ask["URL"], auth=(ask["User"], ask["Password"]), verify=ask["Verify"], headers=headers)
json.dump({"Status": got.status_code, "Body": got.text}, sys.stdout)
`

// requestByLibrary sends a GET request with the agent's interpreter and HTTP library. It reaches every service that the
// agent reaches.
func (a *Agent) requestByLibrary(ctx context.Context, s service, path string) (response, error) {
	program, err := a.find()
	if err != nil {
		return response{}, err
	}
	interpreter, err := interpreterOf(program)
	if err != nil {
		return response{}, err
	}
	ask, err := json.Marshal(map[string]any{"URL": "https://" + s.address + path, "User": s.user, "Password": s.password, "Verify": !s.insecure})
	if err != nil {
		return response{}, err
	}
	out := &firstBytes{most: 2 * maxResponse}
	err = drive.Stream(ctx, bytes.NewReader(ask), out, append(interpreter, "-I", "-c", libraryScript)...)
	if failed, ok := errors.AsType[*drive.Error](err); ok {
		failed.Output = reason(failed.Output, []string{s.password})
	}
	if err != nil {
		return response{}, err
	}
	var got struct {
		Status int
		Body   string
	}
	if err := json.Unmarshal(out.bytes(), &got); err != nil {
		return response{}, fmt.Errorf("read the response: %w", err)
	}
	return response{status: got.Status, path: path, body: []byte(got.Body)}, nil
}

// interpreterOf returns the command in the first line of a Python program.
func interpreterOf(program string) ([]string, error) {
	f, err := os.Open(program)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	line, _ := bufio.NewReader(f).ReadSlice('\n') // after an error it names no interpreter
	command, isScript := strings.CutPrefix(string(line), "#!")
	if !isScript || !strings.Contains(command, "python") {
		return nil, fmt.Errorf("%s is not a Python program", program)
	}
	return strings.Fields(command), nil
}
