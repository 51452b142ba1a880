package restart

import (
	"encoding/json"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
)

// xmlCloud is an oned with the hosts n1 to n3, and one running VM on n1 whose first disk is on Ceph.
type xmlCloud struct {
	vm           string    // more of the VM's TEMPLATE
	requirements string    // AUTOMATIC_REQUIREMENTS
	share        [3]string // more of each host's HOST_SHARE
	missing      protection.MissingLinks
	host         string // more of every host's TEMPLATE
}

func (c xmlCloud) client(t *testing.T) *oned.Client {
	var hosts strings.Builder
	for id, share := range c.share {
		fmt.Fprintf(&hosts, `<HOST><ID>%d</ID><NAME>n%d</NAME><STATE>2</STATE><VM_MAD>kvm</VM_MAD><CLUSTER_ID>0</CLUSTER_ID><HOST_SHARE><MEM_USAGE>0</MEM_USAGE>`+
			`<CPU_USAGE>0</CPU_USAGE><MAX_MEM>67108864</MAX_MEM><MAX_CPU>400</MAX_CPU>%s</HOST_SHARE><VMS>%s</VMS><TEMPLATE>%s</TEMPLATE></HOST>`,
			id, id+1, share, map[int]string{0: "<ID>0</ID>"}[id], c.host)
	}
	vm := `<VM><ID>0</ID><NAME>db</NAME><STATE>3</STATE><LCM_STATE>3</LCM_STATE><DEPLOY_ID>one-0</DEPLOY_ID><TEMPLATE><CPU>2</CPU><VCPU>2</VCPU><MEMORY>8192</MEMORY>` +
		`<AUTOMATIC_REQUIREMENTS>` + html.EscapeString(c.requirements) + `</AUTOMATIC_REQUIREMENTS>` +
		`<DISK><DISK_ID>0</DISK_ID><TYPE>RBD</TYPE><DISK_TYPE>RBD</DISK_TYPE><TM_MAD>ceph</TM_MAD><SOURCE>one/one-4</SOURCE><CLONE>YES</CLONE></DISK>` + c.vm +
		`</TEMPLATE><HISTORY_RECORDS><HISTORY><HOSTNAME>n1</HOSTNAME><HID>0</HID><DS_ID>0</DS_ID><TM_MAD>ceph</TM_MAD><STIME>900</STIME><PSTIME>900</PSTIME>` +
		`<RSTIME>901</RSTIME></HISTORY></HISTORY_RECORDS></VM>`
	answers := map[string]string{
		"one.hostpool.info":       "<HOST_POOL>" + hosts.String() + "</HOST_POOL>",
		"one.hostpool.monitoring": "<MONITORING_DATA/>",
		"one.clusterpool.info":    "<CLUSTER_POOL><CLUSTER><ID>0</ID><TEMPLATE/></CLUSTER></CLUSTER_POOL>",
		"one.vmpool.info":         "<VM_POOL>" + vm + "</VM_POOL>",
		"one.vm.info":             vm,
		"one.datastorepool.info":  "<DATASTORE_POOL><DATASTORE><ID>0</ID><TM_MAD>ceph</TM_MAD><TEMPLATE><SHARED>YES</SHARED></TEMPLATE></DATASTORE></DATASTORE_POOL>",
		"one.vmgrouppool.info":    "<VM_GROUP_POOL/>",
		"one.system.version":      "7.4.0",
		"one.system.config":       "<OPENNEBULA_CONFIGURATION><LIVE_RESCHEDS>1</LIVE_RESCHEDS></OPENNEBULA_CONFIGURATION>",
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "<methodResponse><params><param><value><array><data><value><boolean>1</boolean></value><value><string>%s</string></value>"+
			"<value><i4>0</i4></value></data></array></value></param></params></methodResponse>",
			html.EscapeString(answers[string(regexp.MustCompile(`one\.[a-z.]+`).Find(call))]))
	}))
	t.Cleanup(server.Close)
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	return oned.New(oned.Options{Host: at.Addr(), Port: int(at.Port())})
}

// forecast returns what `keepone vm list` is made from.
func (c xmlCloud) forecast(t *testing.T) protection.VM {
	var cluster *world
	inWorld(t, func(w *world) { cluster = w })
	cluster.state.Level = core.Level
	missing, _ := json.Marshal(c.missing)
	cluster.state.Tables["missing-links"] = map[string]core.Row{"one": {Version: 1, Value: string(missing)}}
	cluster.editWrites(func(writes *opennebula.Writes) { writes.OnlyCeph = []int{0} })
	r := New(Parts{Node: "n2", Service: "one", Cluster: cluster, Cloud: c.client(t), Log: slog.New(slog.DiscardHandler)})
	all, err := r.ForecastAll(t.Context(), &cluster.state, cluster.OwnView(cluster.state))
	if err != nil || len(all.VMs) != 1 {
		t.Fatalf("%+v, %v", all, err)
	}
	return all.VMs[0]
}

func rawSection(data string) string {
	return "<RAW><DATA><![CDATA[" + data + "]]></DATA><TYPE>kvm</TYPE></RAW>"
}

func TestRawSectionWithAConsoleStaysProtected(t *testing.T) {
	vm := xmlCloud{vm: rawSection(`<devices><serial type='pty'><target port='0'/></serial></devices>`)}.forecast(t)
	if vm.IfPoweredOff.Target == "" || vm.IfCutOff.Target == "" {
		t.Errorf("%+v", vm)
	}
}

func TestRawSectionThatTiesVMToItsHost(t *testing.T) {
	for name, data := range map[string]string{
		"USB device":    `<devices><hostdev mode='subsystem' type='usb'><source><vendor id='0x1234'/><product id='0x0001'/></source></hostdev></devices>`,
		"UEFI firmware": `<os firmware='efi'><type>hvm</type></os>`,
	} {
		if vm := (xmlCloud{vm: rawSection(data)}).forecast(t); vm.IfPoweredOff.Target != "" {
			t.Errorf("%s: the VM is promised %s after a power-off, and %s after a pulled plug", name, vm.IfPoweredOff.Target, vm.IfCutOff.Target)
		}
	}
}

func numaNode(pagesOf2M int) string {
	return fmt.Sprintf(`<NUMA_NODES><NODE><CORE><CPUS>0:-1,2:-1</CPUS><DEDICATED>NO</DEDICATED><FREE>2</FREE><ID>0</ID></CORE>`+
		`<CORE><CPUS>1:-1,3:-1</CPUS><DEDICATED>NO</DEDICATED><FREE>2</FREE><ID>1</ID></CORE><HUGEPAGE><PAGES>%d</PAGES><SIZE>2048</SIZE><USAGE>0</USAGE></HUGEPAGE>`+
		`<MEMORY><DISTANCE>0</DISTANCE><TOTAL>67108864</TOTAL><USAGE>0</USAGE></MEMORY><NODE_ID>0</NODE_ID></NODE></NUMA_NODES>`, pagesOf2M)
}

// oned refuses one.vm.migrate to a host without the pages: "Cannot allocate NUMA topology".
func TestHugePagesCountAsCapacity(t *testing.T) {
	const topology = `<NUMA_NODE><MEMORY>8388608</MEMORY><TOTAL_CPUS>2</TOTAL_CPUS></NUMA_NODE><TOPOLOGY><HUGEPAGE_SIZE>2</HUGEPAGE_SIZE></TOPOLOGY>`
	for want, share := range map[string][3]string{
		"":   {numaNode(8192), numaNode(0), numaNode(0)},
		"n3": {numaNode(8192), numaNode(0), numaNode(8192)},
	} {
		vm := xmlCloud{vm: topology, share: share, requirements: "(CLUSTER_ID = 0) & !(PIN_POLICY = PINNED)"}.forecast(t)
		if vm.IfPoweredOff.Target != want {
			t.Errorf("the VM is promised %q, which has no huge pages; want %q", vm.IfPoweredOff.Target, want)
		}
	}
}

// With LIVE_RESCHEDS = 1, oned refuses each migration of these VMs.
func TestRollNamesVMsThatCannotMigrateLive(t *testing.T) {
	spec := &core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}}
	for name, c := range map[string]xmlCloud{
		"pinned CPUs": {
			vm:   `<NUMA_NODE><MEMORY>8388608</MEMORY><TOTAL_CPUS>2</TOTAL_CPUS></NUMA_NODE><TOPOLOGY><PIN_POLICY>THREAD</PIN_POLICY></TOPOLOGY>`,
			host: "<PIN_POLICY>PINNED</PIN_POLICY>", requirements: "(CLUSTER_ID = 0) & (PIN_POLICY = PINNED)",
			share: [3]string{numaNode(0), numaNode(0), numaNode(0)},
		},
		"virtiofs disk": {vm: `<DISK><DISK_ID>1</DISK_ID><TYPE>FILESYSTEM</TYPE><TM_MAD>virtiofs</TM_MAD><SOURCE>/srv/data</SOURCE></DISK>`},
	} {
		migration, err := PredictLiveMigration(t.Context(), c.client(t), spec, "one", "n1")
		if err != nil || len(migration.Unmovable) != 1 {
			t.Errorf("%s: %d of %d VMs are named as unmovable, want 1 (%v)", name, len(migration.Unmovable), len(migration.Listed), err)
		}
		migration, err = PredictMigration(t.Context(), c.client(t), spec, "one", "n1")
		if err != nil || len(migration.Unmovable) != 0 {
			t.Errorf("%s: without live migration, %+v are unmovable (%v)", name, migration.Unmovable, err)
		}
	}
}

func TestTargetNeedsTheNetworksOfAVM(t *testing.T) {
	const nic = `<NIC><BRIDGE>onebr5</BRIDGE><PHYDEV>bond1</PHYDEV></NIC>`
	for want, missing := range map[string]protection.MissingLinks{
		"n2": {1: {"bond2"}, 2: {"bond1"}},
		"n3": {1: {"bond1"}},
		"":   {1: {"bond1"}, 2: {"bond1"}},
	} {
		got := xmlCloud{vm: nic, missing: missing}.forecast(t).IfPoweredOff
		if got.Target != want || (want == "") != (got.Kind == opennebula.ReasonNetwork) {
			t.Errorf("without %v: %+v, want %q", missing, got, want)
		}
	}
}

func TestKernelFromTheFilesDatastoreStaysOnItsHost(t *testing.T) {
	got := xmlCloud{vm: `<OS><KERNEL_DS>$FILE[IMAGE_ID=3]</KERNEL_DS></OS>`}.forecast(t).IfPoweredOff
	if got.Target != "" || got.Kind != opennebula.ReasonLocalFiles {
		t.Errorf("%+v", got)
	}
}
