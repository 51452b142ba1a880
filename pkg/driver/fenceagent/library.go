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
from urllib.parse import urlsplit
ask = json.load(sys.stdin)
if ask["Pin"]:
    pin(*ask["Pin"])
headers = {"Accept": "application/json", "OData-Version": "4.0"}
try:
    got = requests.get(ask["URL"], auth=(ask["User"], ask["Password"]), verify=ask["Verify"], headers=headers)
except requests.ConnectionError as error:
    while error.__context__:
        error = error.__context__
    sys.exit(str(error))
asked, reached = urlsplit(ask["URL"]), urlsplit(got.url)
path = got.request.path_url if reached[:2] == asked[:2] else ask["Path"]
json.dump({"Status": got.status_code, "Path": path, "Body": got.text}, sys.stdout)
`

// maxResponse limits the body of a response.
const maxResponse = 1 << 20

// response is the last response to a request.
type response struct {
	Status int
	Path   string // that has responded, after redirects within the service
	Body   string
}

// request sends a GET request with the agent's interpreter and HTTP library. It reaches every service that the agent reaches,
// also with ciphers and certificates that Go refuses. The library sends the login to no other address after a redirect.
func (a *Agent) request(ctx context.Context, s service, path string) (response, error) {
	request := map[string]any{
		"URL": "https://" + s.address + path, "Path": path, "User": s.user, "Password": s.password, "Verify": PinName(a.spec) == "", "Pin": nil,
	}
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
	var got response
	if err := json.Unmarshal(out, &got); err != nil {
		return response{}, fmt.Errorf("read the response: %w", err)
	}
	return got, nil
}

// fetchCertificate returns the certificate that the device shows now. It sends no request.
func (a *Agent) fetchCertificate(ctx context.Context) (Certificate, error) {
	address, err := a.tlsAddress(ctx)
	if err != nil {
		return Certificate{}, err
	}
	der, err := a.runScript(ctx, nil, certificateScript, "https://"+address)
	if failed, ok := errors.AsType[*program.Error](err); ok {
		failed.Output = reason(failed.Output, nil)
	}
	if err != nil {
		return Certificate{}, err
	}
	return parseCertificate(der)
}

// runScript runs pinScript and then script with the agent's interpreter, and returns the output. For an agent that is not in
// Python, it uses that of the system.
func (a *Agent) runScript(ctx context.Context, in io.Reader, script string, arguments ...string) ([]byte, error) {
	binary, err := a.find()
	if err != nil {
		return nil, err
	}
	interpreter, err := interpreterOf(binary)
	if err != nil {
		interpreter = []string{"python3"}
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
