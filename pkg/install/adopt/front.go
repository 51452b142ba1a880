package adopt

import (
	"cmp"
	"errors"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Front is what inspect.sh finds on the machine with the old front-end.
type Front struct {
	Host, Release, Architecture string

	Version   string // of OpenNebula; empty if oned does not respond
	User      string // user ID of the login
	Greeting  string // what its shell prints before each command
	Init      string
	Systemd   int      // version; 0: there is none
	Missing   []string // programs that the adoption needs
	Rsync     string
	SSH       netip.Addr // address of the machine that the SSH connection uses
	Addresses []Address
	Resolver  string // the part of its resolv.conf that works in a container; empty without a usable name server
	// ResolverOfNode is true if Resolver is that of keepone's node, because the old machine has none.
	ResolverOfNode bool
	Mounts         []Mount
	Swap           []string // files and devices
	Units          []string // active ones
	Ports          []int    // TCP ports on which something listens
	Database       Database
	ServerID       int // in oned.conf: -1 for a single front-end
	HasOned        bool
	Backups        []string // programs that run
	Stores         []Size   // datastores of OpenNebula
	Databases      []Size
	Sharing        Sharing

	// unlistedName is the machine's name if /etc/hosts lacks it, and the machine queries a local name server.
	unlistedName string

	loginHome        string   // of the user who has logged in
	location         string   // DATASTORE_LOCATION of oned.conf, or empty
	listenAddress    string   // of oned.conf, or empty
	databasePortText string   // as in oned.conf
	onedUnits        []string // the units and scopes in which a process of oned runs

	listeners    []listener
	connections  []connection
	monitors     []netip.Addr            // of Ceph, according to /etc/ceph
	hosts        map[string][]netip.Addr // of OpenNebula, by name
	hostsFailure error                   // why hosts is unknown although oned responds

	jobFiles      []string          // of cron, anacron, at and the timers of users, without housekeeping
	timerServices map[string]string // the unit that each active timer starts

	unitFiles map[string]string // state of each installed unit, such as "disabled"
	inZone    bool              // oned reports that it is a server of a zone
	probe     databaseProbe     // if oned.conf names a host for the database
	// hasNoCluster means that the machine is only assessed, so nothing is known about the service and the nodes.
	hasNoCluster bool
	surveyed     bool         // all servers of its zone were inspected
	floating     []netip.Addr // addresses that the leader of its zone has
}

// Address is an address of the old machine.
type Address struct {
	Device string
	Prefix netip.Prefix
}

// Mount is a mounted file system, or a bind mount of a folder. Used is 0 for a remote file system.
type Mount struct {
	Source, Path, Type string
	Used               uint64
	SameAs             string // other folder of the machine that has the same files

	device, root string // as in /proc/self/mountinfo
	readOnly     bool
}

// Size is the size of a directory or file in bytes.
type Size struct {
	Path  string
	Bytes uint64
}

// Database says where OpenNebula stores its data.
type Database struct {
	Backend string // sqlite, mysql, postgresql or empty
	Server  string
}

// errIncomplete is returned if the output of inspect.sh was cut off.
var errIncomplete = errors.New("the inspection of the old machine is incomplete")

// sections are the lines of the output, by the name in the line "== name" before them.
type sections map[string][]string

func (s sections) first(name string) string {
	if len(s[name]) == 0 {
		return ""
	}
	return s[name][0]
}

func parseSections(text string) sections {
	s, name := sections{}, ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if title, found := strings.CutPrefix(line, "== "); found {
			name = title
			s[name] = []string{}
		} else if line != "" {
			s[name] = append(s[name], line)
		}
	}
	return s
}

// parseFront parses the output of inspect.sh.
func parseFront(text string) (Front, error) {
	s := parseSections(text)
	if s["end"] == nil || s["user"] == nil {
		return Front{}, errIncomplete
	}
	f := Front{
		User: s.first("user"), Host: s.first("host"), Architecture: s.first("architecture"), Init: s.first("init"), Missing: s["missing"],
		Rsync: s.first("rsync"), Resolver: debian.ResolvConf(strings.Join(s["resolver"], "\n")), Units: s["units"], Backups: s["backups"],
		Stores: parseSizes(s["datastores"]), Databases: parseSizes(s["databases"]), HasOned: len(s["oned"]) > 0,
		Mounts: parseMounts(s["mounts"], s["sizes"]), Ports: parsePorts(s["ports"]), Addresses: parseAddresses(s["addresses"]),
	}
	for _, line := range s["release"] {
		if value, found := strings.CutPrefix(line, "PRETTY_NAME="); found {
			f.Release = strings.Trim(value, `"`)
		}
	}
	if match := systemdVersion.FindStringSubmatch(strings.Join(s["init"], "\n")); match != nil {
		f.Systemd, _ = strconv.Atoi(match[1])
	}
	if words := strings.Fields(s.first("ssh")); len(words) == 4 {
		f.SSH, _ = netip.ParseAddr(words[2])
		f.SSH = f.SSH.Unmap()
	}
	for _, line := range s["swap"] {
		if strings.HasPrefix(line, "/") {
			f.Swap = append(f.Swap, strings.Fields(line)[0])
		}
	}
	for _, size := range parseSizes(s["root"]) { // of / alone
		for i := range f.Mounts {
			if f.Mounts[i].Path == size.Path {
				f.Mounts[i].Used = size.Bytes
			}
		}
	}
	f.unitFiles = map[string]string{}
	for _, line := range s["unit files"] {
		unit, state, _ := strings.Cut(line, " ")
		f.unitFiles[unit] = state
	}
	f.unlistedName = s.first("unlisted name")
	f.Sharing = parseSharing(s)
	f.loginHome = cmp.Or(s.first("home"), "/root")
	f.onedUnits = s["oned units"]
	f.listeners = parseListeners(s)
	f.connections = parseConnections(s["connections"])
	f.monitors = parseMonitors(s["ceph monitors"])
	f.jobFiles = s["jobs"]
	f.timerServices = map[string]string{}
	for _, line := range s["timers"] {
		timer, service, _ := strings.Cut(line, " ")
		f.timerServices[timer] = service
	}
	conf := strings.Join(s["oned"], "\n")
	f.Database, f.ServerID = parseOned(conf)
	if parsed, err := oned.ParseConf(conf + "\n"); err == nil {
		f.listenAddress = parsed.Get("", "LISTEN_ADDRESS")
	}
	f.databasePortText = parseOnedConf(conf).value("DB", "PORT")
	if match := locationValue.FindStringSubmatch(conf); match != nil {
		f.location = path.Clean(cmp.Or(match[1], match[2]))
	}
	return f, nil
}

var systemdVersion = regexp.MustCompile(`(?m)^systemd (\d+)`)

// parseAddresses reads the output of ip -o address.
func parseAddresses(lines []string) []Address {
	var addresses []Address
	for _, line := range lines {
		if words := strings.Fields(line); len(words) > 3 {
			if prefix, err := netip.ParsePrefix(words[3]); err == nil {
				addresses = append(addresses, Address{words[1], prefix})
			}
		}
	}
	return addresses
}

func parseSizes(lines []string) []Size {
	var sizes []Size
	for _, line := range lines {
		number, at, _ := strings.Cut(line, "\t")
		if bytes, err := strconv.ParseUint(number, 10, 64); err == nil {
			sizes = append(sizes, Size{at, bytes})
		}
	}
	return sizes
}

// parseMounts reads /proc/self/mountinfo and the output of df -P. The last mount of a path hides the
// earlier ones.
func parseMounts(mounts, sizes []string) []Mount {
	used := map[string]uint64{}
	for _, line := range sizes {
		if words := strings.Fields(line); len(words) > 5 {
			used[strings.Join(words[5:], " ")], _ = strconv.ParseUint(words[2], 10, 64)
		}
	}
	var list []Mount
	for _, line := range mounts {
		place, system, found := strings.Cut(line, " - ")
		from, of := strings.Fields(place), strings.Fields(system)
		if !found || len(from) < 5 || len(of) < 2 {
			continue
		}
		at := unescape(from[4])
		list = slices.DeleteFunc(list, func(m Mount) bool { return m.Path == at })
		list = append(list, Mount{Source: unescape(of[1]), Path: at, Type: of[0], Used: used[at], device: from[2], root: unescape(from[3])})
		list[len(list)-1].readOnly = len(from) > 5 && strings.HasPrefix(from[5], "ro")
	}
	for i := range list {
		list[i].SameAs = sameFolder(list, i)
	}
	return list
}

// sameFolder returns another path that shows the files of a mount, or "". Of two equal mounts, the later one
// counts as the copy.
func sameFolder(list []Mount, i int) string {
	m := list[i]
	if m.Path == "/" || !slices.Contains(diskTypes, m.Type) {
		return ""
	}
	for j, other := range list {
		containsFiles := other.device == m.device && below(m.root, other.root)
		isCopy := other.SameAs != "" || (other.root == m.root && j > i)
		if j == i || !containsFiles || isCopy {
			continue
		}
		at := path.Join(other.Path, strings.TrimPrefix(m.root, other.root))
		hidden := slices.ContainsFunc(list, func(o Mount) bool { return o.Path != other.Path && below(o.Path, other.Path) && below(at, o.Path) })
		if !hidden && !isNeverCopied(at) {
			return at
		}
	}
	return ""
}

var octal = regexp.MustCompile(`\\[0-7]{3}`)

// unescape decodes a path in /proc/self/mountinfo.
func unescape(text string) string {
	return octal.ReplaceAllStringFunc(text, func(code string) string {
		n, _ := strconv.ParseUint(code[1:], 8, 8)
		return string([]byte{byte(n)})
	})
}

func parsePorts(lines []string) []int {
	var ports []int
	for _, line := range lines {
		if port, err := strconv.Atoi(line[strings.LastIndex(line, ":")+1:]); err == nil && !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	slices.Sort(ports)
	return ports
}

var (
	databaseSection = regexp.MustCompile(`(?is)\bDB\s*=\s*\[(.*?)\]`)
	backendValue    = regexp.MustCompile(`(?i)\bBACKEND\s*=\s*"?([^"\s,]*)`)
	serverValue     = regexp.MustCompile(`(?i)\bSERVER\s*=\s*"?([^"\s,]*)`)
	locationValue   = regexp.MustCompile(`(?im)^\s*DATASTORE_LOCATION\s*=\s*(?:"(/[^"]*)"|(/\S*))`)
	serverID        = regexp.MustCompile(`(?i)\bSERVER_ID\s*=\s*"?(-?\d+)`)
)

// parseOned reads the database and the server's number from oned.conf.
func parseOned(text string) (Database, int) {
	value := func(r *regexp.Regexp, text string) string {
		if match := r.FindStringSubmatch(text); match != nil {
			return match[1]
		}
		return ""
	}
	section := value(databaseSection, text)
	id, err := strconv.Atoi(value(serverID, text))
	if err != nil {
		id = -1
	}
	return Database{Backend: strings.ToLower(value(backendValue, section)), Server: value(serverValue, section)}, id
}

// has reports whether the old machine has the address.
func (f Front) has(address netip.Addr) bool {
	return slices.ContainsFunc(f.Addresses, func(a Address) bool { return a.Prefix.Addr() == address })
}

// OtherAddresses returns the addresses of the old machine without those named.
func (f Front) OtherAddresses(not []netip.Addr) []string {
	var others []string
	for _, a := range f.Addresses {
		if !slices.Contains(not, a.Prefix.Addr()) && !a.Prefix.Addr().IsLinkLocalUnicast() {
			others = append(others, a.Prefix.Addr().String())
		}
	}
	return others
}

// below reports whether a path is dir or in it.
func below(at, dir string) bool {
	return at == dir || dir == "/" || strings.HasPrefix(at, path.Clean(dir)+"/")
}
