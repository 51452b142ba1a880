package main

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

// Version is the answer to one.system.version.
const Version = "6.10.0"

// followerFile exists while the front-end must report that it is a follower. It is in memory, so it
// is gone after a restart of the container.
const followerFile = "/tmp/follower"

// raftStatus returns the status of a single front-end, STATE 0, or of a follower, STATE 2.
func raftStatus() string {
	if _, err := os.Stat(followerFile); err == nil {
		return strings.Replace(soloStatus, "<STATE>0", "<STATE>2", 1)
	}
	return soloStatus
}

const soloStatus = "<RAFT><SERVER_ID>-1</SERVER_ID><STATE>0</STATE><TERM>0</TERM><VOTEDFOR>-1</VOTEDFOR>" +
	"<COMMIT>0</COMMIT><LOG_INDEX>0</LOG_INDEX><FEDLOG_INDEX>-1</FEDLOG_INDEX></RAFT>"

// admin is the only user, in the group oneadmin.
const admin = "<USER><ID>0</ID><GID>0</GID><GROUPS><ID>0</ID></GROUPS><GNAME>oneadmin</GNAME><NAME>oneadmin</NAME></USER>"

var configuration = fmt.Sprintf("<OPENNEBULA_CONFIGURATION><MONITORING_INTERVAL_HOST><![CDATA[%d]]></MONITORING_INTERVAL_HOST></OPENNEBULA_CONFIGURATION>",
	monitorInterval/time.Second)

// oned answers as the real daemon does, with an array: success, value or message, error code.
type oned struct {
	credentials string // file with "user:password"; if it is missing, no password is needed
	objects     string // file with a line "IMAGE 0 name" for each object that only has a name; it may be missing
	cloud       *cloud
	servers     serverPool
	zone        *raft // nil for a single front-end
}

// methodCall is an XML-RPC request.
type methodCall struct {
	Method string     `xml:"methodName"`
	Params []argument `xml:"params>param>value"`
}

// argument is a value of a request. A string may have its tag or not.
type argument struct {
	Text    string `xml:",chardata"`
	String  string `xml:"string"`
	Int     string `xml:"int"`
	I4      string `xml:"i4"`
	Boolean string `xml:"boolean"`
}

// text returns an argument. Number 0 is the session.
func (c methodCall) text(i int) string {
	if i >= len(c.Params) {
		return ""
	}
	if a := c.Params[i]; a.String != "" {
		return a.String
	}
	return strings.TrimSpace(c.Params[i].Text)
}

// number returns an argument that must be a number.
func (c methodCall) number(i int) (int, error) {
	if i >= len(c.Params) {
		return 0, fmt.Errorf("not enough parameters: number %d is missing", i)
	}
	n, err := strconv.Atoi(strings.TrimSpace(c.Params[i].I4 + c.Params[i].Int))
	if err != nil {
		return 0, fmt.Errorf("parameter %d is no integer", i)
	}
	return n, nil
}

// flag returns a boolean argument. One that is missing is false.
func (c methodCall) flag(i int) bool { return i < len(c.Params) && c.Params[i].Boolean == "1" }

func (o *oned) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call methodCall
	body, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
	if err == nil {
		err = xml.Unmarshal(body, &call)
	}
	if r.Method != http.MethodPost || r.URL.Path != "/RPC2" || err != nil {
		http.Error(w, "an XML-RPC call is expected on /RPC2", http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "text/xml; charset=utf-8")
	_, _ = io.WriteString(w, o.answer(call))
}

// refusal is the error of a call that OpenNebula understands and does not carry out.
type refusal struct {
	code int
	id   int // of the object that it is about, or -1
	text string
}

// OpenNebula's error codes.
const (
	codeLogin    = 0x100
	codeDenied   = 0x200
	codeNoObject = 0x400
	codeAction   = 0x800
	codeInternal = 0x2000
	codeAllocate = 0x4000
)

func (r refusal) Error() string { return r.text }

// noObject is the refusal of a call for an object that does not exist.
func noObject(what string, id int) error {
	return refusal{codeNoObject, id, fmt.Sprintf("Error getting %s [%d].", what, id)}
}

func (o *oned) answer(call methodCall) string {
	methods := o.methods()
	if o.zone != nil {
		methods = o.zone.zoneMethods(methods)
	}
	do, known := methods[call.Method]
	switch {
	case !known:
		return fault(-506, fmt.Sprintf("Method '%s' not defined", call.Method))
	case !o.knows(call.text(0)):
		return failure(refusal{codeLogin, -1, "[" + call.Method + "] User couldn't be authenticated, aborting call."})
	}
	value, err := do(call)
	var refused refusal
	switch {
	case errors.As(err, &refused):
		refused.text = "[" + call.Method + "] " + refused.text
		return failure(refused)
	case err != nil:
		return fault(-501, err.Error())
	}
	if id, isID := value.(int); isID {
		return response("<boolean>1</boolean>", fmt.Sprintf("<i4>%d</i4>", id), "<i4>0</i4>")
	}
	return response("<boolean>1</boolean>", "<string>"+escape(fmt.Sprint(value))+"</string>", "<i4>0</i4>")
}

// methods has the calls that are known. Each one returns XML, or the ID of an object.
func (o *oned) methods() map[string]func(methodCall) (any, error) {
	c := o.cloud
	return map[string]func(methodCall) (any, error){
		"one.system.version":      func(methodCall) (any, error) { return Version, nil },
		"one.zone.raftstatus":     func(methodCall) (any, error) { return raftStatus(), nil },
		"one.zone.info":           o.servers.info,
		"one.zone.delserver":      o.servers.delete,
		"one.system.config":       func(methodCall) (any, error) { return configuration, nil },
		"one.datastorepool.info":  func(methodCall) (any, error) { return datastores, nil },
		"one.vnpool.info":         networkPool,
		"one.userpool.info":       func(methodCall) (any, error) { return o.pool("USER", ""), nil },
		"one.user.info":           func(methodCall) (any, error) { return admin, nil },
		"one.imagepool.info":      func(methodCall) (any, error) { return o.pool("IMAGE", ""), nil },
		"one.hostpool.info":       func(methodCall) (any, error) { return o.pool("HOST", c.hostList()), nil },
		"one.hostpool.monitoring": c.monitoringData,
		"one.host.info":           c.hostInfo,
		"one.host.allocate":       c.allocateHost,
		"one.host.status":         c.setHostStatus,
		"one.host.update":         c.updateHost,
		"one.vmpool.info":         func(call methodCall) (any, error) { return o.pool("VM", c.vmList(call)), nil },
		"one.vmpool.infoset":      c.vmSet,
		"one.vmpool.infoextended": func(call methodCall) (any, error) { return o.pool("VM", c.extendedVMList(call)), nil },
		"lab.crowd":               c.setCrowd,
		"one.vm.info":             c.vmInfo,
		"one.vm.allocate":         c.allocateVM,
		"one.vm.update":           c.updateVM,
		"one.vm.deploy":           c.deployVM,
		"one.vm.migrate":          c.migrateVM,
		"one.vm.lock":             c.lockVM,
		"one.vm.unlock":           c.unlockVM,
		"lab.vm.force":            c.forceVM,
		"one.clusterpool.info": func(methodCall) (any, error) {
			return "<CLUSTER_POOL><CLUSTER><ID>0</ID><TEMPLATE/></CLUSTER></CLUSTER_POOL>", nil
		},
		"one.cluster.info":          func(methodCall) (any, error) { return "<CLUSTER><ID>0</ID><TEMPLATE/></CLUSTER>", nil },
		"one.vm.attach":             c.changeVM(lcmHotplug),
		"one.vm.attachnic":          c.changeVM(lcmHotplugNIC),
		"one.vm.disksnapshotcreate": c.changeVM(lcmDiskSnapshot),
		"one.secgroup.commit":       c.commitSecurityGroup,
		"one.backupjobpool.info":    c.jobList,
		"one.backupjob.allocate":    c.allocateJob,
		"one.backupjob.backup":      c.runJob,
		"one.backupjob.retry":       c.runJob,
		"one.documentpool.info":     c.documentList,
		"one.document.allocate":     c.allocateDocument,
		"one.vmgrouppool.info":      func(methodCall) (any, error) { return c.groups(), nil },
		"one.vdcpool.info":          func(methodCall) (any, error) { return "<VDC_POOL></VDC_POOL>", nil },
		"one.vm.action":             c.actOnVM,
		"one.vm.recover":            c.recoverVM,
		"one.hookpool.info":         func(methodCall) (any, error) { return o.pool("HOOK", c.hookList()), nil },
		"one.hook.info":             c.hookInfo,
		"one.hook.allocate":         c.allocateHook,
		"one.hook.update":           c.updateHook,
		"one.hook.delete":           c.deleteHook,
	}
}

// pool returns a pool: the objects of the file, with ID and name, and then the others.
func (o *oned) pool(kind, others string) string {
	text, _ := os.ReadFile(o.objects) // without the file there is no object
	var pool strings.Builder
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) == 3 && words[0] == kind {
			fmt.Fprintf(&pool, "<%s><ID>%s</ID><NAME>%s</NAME></%[1]s>", kind, words[1], escape(words[2]))
		}
	}
	return "<" + kind + "_POOL>" + pool.String() + others + "</" + kind + "_POOL>"
}

func (o *oned) knows(session string) bool {
	want, err := os.ReadFile(o.credentials)
	if os.IsNotExist(err) {
		return true
	}
	return err == nil && strings.TrimSpace(string(want)) == session
}

func failure(r refusal) string {
	return response("<boolean>0</boolean>", "<string>"+escape(r.text)+"</string>", fmt.Sprintf("<i4>%d</i4>", r.code), fmt.Sprintf("<i4>%d</i4>", r.id), "<i8>-1</i8>")
}

const envelope = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n<methodResponse>\r\n%s</methodResponse>\r\n"

func response(values ...string) string {
	var array strings.Builder
	for _, v := range values {
		fmt.Fprintf(&array, "<value>%s</value>\r\n", v)
	}
	return fmt.Sprintf(envelope, "<params>\r\n<param><value><array><data>\r\n"+array.String()+"</data></array></value></param>\r\n</params>\r\n")
}

func fault(code int, message string) string {
	return fmt.Sprintf(envelope, fmt.Sprintf("<fault><value><struct>\r\n<member><name>faultCode</name><value><i4>%d</i4></value></member>\r\n"+
		"<member><name>faultString</name><value><string>%s</string></value></member>\r\n</struct></value></fault>\r\n", code, escape(message)))
}

func escape(s string) string {
	var out strings.Builder
	_ = xml.EscapeText(&out, []byte(s)) // a strings.Builder returns no error
	return out.String()
}
