// Package page renders the web page of keepone. It is pure: its output depends only on its
// arguments.
package page

import (
	"bytes"
	"cmp"
	"embed"
	"fmt"
	"html/template"
	"io"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/web"
)

// User is the owner of the token that opened the page.
type User struct {
	Name string
	Role web.Role
	Pass string // lets the user view the page of another node
	// NeedsToken is that of web.User.
	NeedsToken bool
}

// Action is an action that an operator may start on the page.
type Action struct {
	Kind    string // one of Actions
	Service string
	Node    string
	For     string // duration of maintenance mode
	Reason  string
	Text    string    // what will happen, in the words of the command line
	Type    string    // word to type to confirm; empty if a button is enough
	Problem string    // why the last attempt to confirm was not accepted
	ID      string    // of the card that is muted, or of the VMs to start, with spaces between them
	Form    string    // identifies the form, so that its action happens once
	Shown   api.Shown // the state that the form was rendered for
}

// The kinds of Action.
const (
	Switchover     = "switchover"
	Drain          = "drain"
	Undrain        = "undrain"
	MaintenanceOn  = "maintenance-on"
	MaintenanceOff = "maintenance-off"
	DrillFailover  = "drill-failover"
	DrillRestore   = "drill-restore"
	Mute           = "mute"
	Unmute         = "unmute"
	PowerOn        = "power-on"
	StartVM        = "vm-start"
	ReturnVMs      = "vm-return"
)

// Actions lists the kinds of Action.
var Actions = []string{Switchover, Drain, Undrain, MaintenanceOn, MaintenanceOff, DrillFailover, DrillRestore, Mute, Unmute, PowerOn, StartVM, ReturnVMs}

//go:embed templates
var templateFiles embed.FS

var templates = template.Must(template.New("").Funcs(template.FuncMap{"asset": assetPath, "inline": inline}).ParseFS(templateFiles, "templates/*.html"))

// Document writes the whole page.
func Document(w io.Writer, v View) error {
	return render(w, "document.html", v.prepared())
}

// Live writes the element with the ID "live". An open page replaces its own with it.
func Live(w io.Writer, v View) error {
	return render(w, "live.html", v.prepared())
}

// prepared returns the view with what several sections need.
func (v View) prepared() View {
	v.Status = v.Status.Sorted()
	v.vms = v.index()
	return v
}

// Login writes the page that asks for a token. problem says why the last one was not accepted.
func Login(w io.Writer, problem string) error { return LoginWithNotice(w, problem, nil) }

// LoginWithNotice is Login on a node that may be waiting to start the cluster. notice may be nil.
func LoginWithNotice(w io.Writer, problem string, notice *plan.StartNotice) error {
	data := struct {
		Title, Problem string
		Start          *card
	}{Title: "Log in to keepone", Problem: problem}
	if notice != nil {
		data.Title = notice.Title + " - keepone"
		data.Start = &card{Card: status.Card{Title: notice.Title, Text: notice.Text}}
		for _, step := range notice.Steps {
			data.Start.Parts = append(data.Start.Parts, View{}.parts(step))
		}
	}
	return render(w, "login.html", data)
}

// Confirm writes the page that says what an action will do, and asks for a confirmation.
func Confirm(w io.Writer, v View, a Action) error {
	c := confirmation{v, a}
	c.Action.For = cmp.Or(a.For, c.usualDuration())
	return render(w, "confirm.html", c)
}

// render executes a template, and writes nothing if that fails.
func render(w io.Writer, name string, data any) error {
	var b bytes.Buffer
	if err := templates.ExecuteTemplate(&b, name, data); err != nil {
		return fmt.Errorf("render %s: %w", name, err)
	}
	// Names and reasons may contain characters that change the text direction.
	_, err := io.WriteString(w, terminal.Printable(b.String()))
	return err
}
