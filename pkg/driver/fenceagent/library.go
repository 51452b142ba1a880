package fenceagent

import (
	"bufio"
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// pinScript defines the Python functions pin and on_certificate.
//
//go:embed pin.py
var pinScript string

// agentScript follows pinScript, and runs an agent as its interpreter would. Its arguments are the agent and those of pin.
const agentScript = `
program = sys.argv[1]
pin(*sys.argv[2:])
sys.argv = [program]
sys.path.insert(0, os.path.dirname(os.path.realpath(program)))
with open(program, "rb") as source:
    code = compile(source.read(), program, "exec")
exec(code, {"__name__": "__main__", "__file__": program})
`

// certificateScript follows pinScript, and prints the certificate of the URL in its argument. It exits before the request.
const certificateScript = `
import urllib.request
def show(certificate):
    sys.stdout.buffer.write(certificate)
    sys.stdout.flush()
    os._exit(0)
on_certificate(show)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
context.set_ciphers("ALL:!aNULL:@SECLEVEL=0")
urllib.request.urlopen(sys.argv[1], context=context)
`

// libraryScript follows pinScript, and sends one request with the HTTP library of fence_redfish. The request arrives on
// standard input, where no other user can see its password.
const libraryScript = `
import json, sys, requests
ask = json.load(sys.stdin)
if ask["Pin"]:
    pin(*ask["Pin"])
headers = {"Accept": "application/json", "OData-Version": "4.0"}
got = requests.get(ask["URL"], auth=(ask["User"], ask["Password"]), verify=ask["Verify"], headers=headers)
json.dump({"Status": got.status_code, "Body": got.text}, sys.stdout)
`

// requestByLibrary sends a GET request with the agent's interpreter and HTTP library. It reaches every service that the
// agent reaches.
func (a *Agent) requestByLibrary(ctx context.Context, s service, path string) (response, error) {
	request := map[string]any{"URL": "https://" + s.address + path, "User": s.user, "Password": s.password, "Verify": s.verify == nil, "Pin": nil}
	pinned, isPinned := a.pin(ctx)
	if isPinned {
		request["Pin"] = pinned.pinArguments()
	}
	ask, err := json.Marshal(request)
	if err != nil {
		return response{}, err
	}
	out, err := a.runScript(ctx, bytes.NewReader(ask), libraryScript)
	if isPinned {
		err = a.afterPinnedRun(ctx, pinned, err)
	}
	if failed, ok := errors.AsType[*program.Error](err); ok {
		failed.Output = reason(failed.Output, []string{s.password})
	}
	if err != nil {
		return response{}, err
	}
	var got struct {
		Status int
		Body   string
	}
	if err := json.Unmarshal(out, &got); err != nil {
		return response{}, fmt.Errorf("read the response: %w", err)
	}
	return response{status: got.Status, path: path, body: []byte(got.Body)}, nil
}

// certificateByLibrary is fetchCertificate for a device that only the agent's interpreter reaches.
func (a *Agent) certificateByLibrary(ctx context.Context, address string) (Certificate, error) {
	der, err := a.runScript(ctx, nil, certificateScript, "https://"+address)
	if failed, ok := errors.AsType[*program.Error](err); ok {
		failed.Output = reason(failed.Output, nil)
	}
	if err != nil {
		return Certificate{}, err
	}
	return parseCertificate(der)
}

// runScript runs pinScript and then script with the agent's interpreter, and returns the output.
func (a *Agent) runScript(ctx context.Context, in io.Reader, script string, arguments ...string) ([]byte, error) {
	binary, err := a.find()
	if err != nil {
		return nil, err
	}
	interpreter, err := interpreterOf(binary)
	if err != nil {
		return nil, err
	}
	out := &firstBytes{most: 2 * maxResponse}
	err = program.Stream(ctx, in, out, slices.Concat(interpreter, []string{"-I", "-c", pinScript + script}, arguments)...)
	return out.bytes(), err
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
