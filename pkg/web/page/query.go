package page

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Query selects the VMs that the page lists. The zero value selects the first page of all VMs.
type Query struct {
	Search string // a part of the name or of the host's name, or the ID
	Host   string // a node or host. The page also shows what its loss would mean
	VM     string // the key of a VM whose details are shown
	Show   string // one of the filters, or empty
	Page   int    // counted from 0
	// AllHosts shows a tile for each standalone host, even if there are many.
	AllHosts bool
}

// The values of Query.Show.
const (
	showDown        = "down"
	showUnprotected = "unprotected"
	showRunning     = "running"
	showStopped     = "stopped"
)

var filters = []choice{{"", "All VMs"}, {showDown, "Down"}, {showUnprotected, "Not fully protected"}, {showRunning, "Running"}, {showStopped, "Not running"}}

// ParseQuery reads the parameters of a request. It ignores values that it does not know.
func ParseQuery(values url.Values) Query {
	const maxBytes = 256
	q := Query{Search: core.Truncate(strings.TrimSpace(values.Get("q")), maxBytes), Host: core.Truncate(values.Get("host"), maxBytes)}
	if show := values.Get("show"); slices.ContainsFunc(filters, func(c choice) bool { return c.Value == show }) {
		q.Show = show
	}
	if page, err := strconv.Atoi(values.Get("page")); err == nil && page > 0 {
		q.Page = page - 1
	}
	q.VM = core.Truncate(values.Get("vm"), maxBytes)
	q.AllHosts = values.Get("hosts") == "all"
	return q
}

// Link returns the address of the list of VMs with this selection.
func (q Query) Link() string { return q.linkTo("vms") }

// linkTo returns the address of a section of the page with this selection.
func (q Query) linkTo(section string) string {
	values := url.Values{}
	for name, value := range map[string]string{"q": q.Search, "host": q.Host, "show": q.Show, "vm": q.VM} {
		if value != "" {
			values.Set(name, value)
		}
	}
	if q.Page > 0 {
		values.Set("page", strconv.Itoa(q.Page+1))
	}
	if q.AllHosts {
		values.Set("hosts", "all")
	}
	return "/?" + values.Encode() + "#" + section
}

// onPage returns the selection with another page of VMs.
func (q Query) onPage(page int) Query {
	q.Page = page
	return q
}
