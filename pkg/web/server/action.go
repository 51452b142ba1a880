package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/page"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

const (
	maxActions    = 16               // in progress
	actionTimeout = 30 * time.Minute // a drill may wait 20 minutes for the node
	answerWait    = 2 * time.Second  // if an action finishes within this time, the response contains its result
	noticeLife    = 10 * time.Minute
	refusalLife   = 20 * time.Second // time to read a refusal, even if the state changes
	maxForm       = 16 << 10
)

// errNoSuch is returned for an action on a service or node that does not exist.
var errNoSuch = errors.New("there is no such service or node: reload the page")

// describe completes an action with what it will do. It returns an error if the action would be refused.
func (s *Server) describe(ctx context.Context, seen clusterView, a *page.Action) error {
	spec, state := seen.snapshot.State.Spec, seen.snapshot.State
	service, node := core.ServiceName(a.Service), core.NodeName(a.Node)
	unknownService := a.Service != "" && spec.Service(service) == nil
	unknownNode := a.Node != "" && spec.Node(node) == nil
	if a.Kind == page.PowerOn {
		unknownNode = spec.Machine(node) == nil
	}
	if !unknownService && isForVMs(*a) { // its node is a host of OpenNebula, which keeponed checks
		return describeForVMs(a)
	}
	if unknownService || unknownNode {
		return errNoSuch
	}
	if needsNode := a.Kind == page.Drain || a.Kind == page.Undrain; needsNode && a.Node == "" {
		return errNoSuch
	}
	if needsService := a.Kind == page.Switchover || a.Kind == page.DrillFailover || a.Kind == page.DrillRestore; needsService && a.Service == "" {
		return errNoSuch
	}
	if a.Shown == (api.Shown{}) {
		a.Shown = shownOf(state, service)
	} else if err := requests.CheckShown(state, requestOf(*a)); err != nil { // keeponed checks it again
		return err
	}
	switch a.Kind {
	case page.Mute, page.Unmute:
		card, has := seen.view.Status.Card(a.ID)
		a.Text = "It is shown in full again, and notifications report it."
		if a.Kind == page.Mute {
			if !has {
				return errors.New("this problem no longer exists")
			}
			a.Text = card.Title + ". While it is muted, it takes one line and sends no notification. It is shown again if it becomes critical."
		}
	case page.Switchover:
		from := cmp.Or(string(a.Shown.Holder), "its node")
		a.Text = fmt.Sprintf("Service %s stops on %s, releases its volume, and starts on another node. Its users wait meanwhile.", service, from)
	case page.Drain:
		a.Text = fmt.Sprintf("All services move off %[1]s. It stays a member and votes. It runs no service until you undrain it.", node)
		if seen.view.Cloud.IsExpected {
			a.Text += fmt.Sprintf(" Its VMs stay there, and keep running. `keepone drain %s --guests` migrates them too.", node)
		}
	case page.Undrain:
		a.Text = fmt.Sprintf("%s may run services again.", node)
	case page.PowerOn:
		a.Text = fmt.Sprintf("Make sure that nobody is working on %s. VMs of it that have not restarted elsewhere yet will wait until it has booted.", node)
	case page.MaintenanceOn:
		a.Text = "Until maintenance mode ends, keepone starts, moves and fences nothing. Running services continue, even if their node loses its connection to the cluster."
	case page.MaintenanceOff:
		a.Text = "Maintenance mode ends now. keepone starts, moves and fences again."
	case page.DrillRestore:
		a.Text = fmt.Sprintf("The newest backup of service %s is restored into a temporary image, and started without a network on a node that does not run the service. "+
			"Then everything is removed. The running service is not touched.", service)
	case page.DrillFailover:
		if spec.Manager == core.ManagerPacemaker {
			return rpc.Refuse("Pacemaker manages the cluster, so this drill powers the node off: run `keepone drill failover %s` on a node that does not run it", service)
		}
		plan, err := report.PrepareDrill(seen.snapshot, s.watcher.Views, whatif.Drill{Service: service, AskedOn: s.node, Ceph: s.watcher.awaitSurvey(ctx)})
		if err != nil {
			return err
		}
		a.Text, a.Type = report.DrillText(seen.snapshot, plan), a.Service
	default:
		return errNoSuch
	}
	return nil
}

// shownOf returns the state that a form is rendered for.
func shownOf(state core.State, service core.ServiceName) api.Shown {
	var shown api.Shown
	if last := len(state.History) - 1; last >= 0 {
		shown.Event = state.History[last].ID
	}
	if g := state.Services[service].Grant; g != nil {
		shown.Holder, shown.Epoch = g.Node, g.Epoch
	}
	return shown
}

var requestKinds = map[string]core.RequestKind{
	page.Switchover: core.RequestSwitchover, page.Drain: core.RequestDrain, page.Undrain: core.RequestUndrain,
	page.MaintenanceOn: core.RequestMaintenance, page.MaintenanceOff: core.RequestMaintenanceOff, page.DrillFailover: core.RequestFailover,
}

func requestOf(a page.Action) api.Request {
	return api.Request{
		Kind: requestKinds[a.Kind], Service: core.ServiceName(a.Service), Node: core.NodeName(a.Node), For: durationOf(a), Drill: a.Kind == page.DrillFailover, Shown: a.Shown,
	}
}

// actionOf reads an action from a request.
func actionOf(r *http.Request) (a page.Action, known bool) {
	a = page.Action{Kind: r.PathValue("kind"), Service: r.FormValue("service"), Node: r.FormValue("node"), For: r.FormValue("for"), Reason: r.FormValue("reason")}
	a.Form = core.Truncate(r.PostFormValue("form"), maxToken)
	epoch, _ := strconv.ParseUint(r.FormValue("epoch"), 10, 64) // 0 is not compared
	event, _ := strconv.ParseUint(r.FormValue("event"), 10, 64)
	a.ID, a.Shown = r.FormValue("id"), api.Shown{Holder: core.NodeName(r.FormValue("holder")), Epoch: core.Epoch(epoch), Event: event}
	return a, slices.Contains(page.Actions, a.Kind)
}

// confirm shows what an action will do.
func (s *Server) confirm(w http.ResponseWriter, r *http.Request) {
	s.withAction(w, r, func(who visitor, a page.Action) {
		seen, err := s.prepare(r.Context(), who, &a)
		if err != nil {
			refused := refusal(err, seen)
			refused.ended = time.Now()
			s.actions.put(who.token, refused)
			http.Redirect(w, r, "/", http.StatusSeeOther)
			return
		}
		s.writeForm(w, http.StatusOK, s.viewFor(who, seen), a)
	})
}

// writeForm sends a form with a new ID.
func (s *Server) writeForm(w http.ResponseWriter, status int, v page.View, a page.Action) {
	a.Form = rand.Text()
	s.write(w, status, func(w io.Writer) error { return page.Confirm(w, v, a) })
}

// withAction calls f with the action of a request, if the visitor is logged in.
func (s *Server) withAction(w http.ResponseWriter, r *http.Request, f func(visitor, page.Action)) {
	who, err := s.visitorOf(r)
	if err != nil {
		s.refuseVisitor(w, r, err)
		return
	}
	a, known := actionOf(r)
	if !known {
		http.NotFound(w, r)
		return
	}
	f(who, a)
}

// prepare completes an action. It returns an error unless the visitor may start it now.
func (s *Server) prepare(ctx context.Context, who visitor, a *page.Action) (clusterView, error) {
	seen, err := s.watcher.poll(ctx, who.token)
	switch {
	case err != nil:
		return seen, err
	case who.Role != web.RoleOperate:
		return seen, fmt.Errorf("%s may only view: this needs a token with the role operate", who.Name)
	}
	return seen, s.describe(ctx, seen, a)
}

func refusal(err error, seen clusterView) notice {
	return notice{text: "Refused: " + sentence(err.Error()), refused: true, outline: seen.outline()}
}

// do starts an action that was confirmed, and shows the page with its result or progress. A form that is sent again, as by a
// double click, gets the result of the first time.
func (s *Server) do(w http.ResponseWriter, r *http.Request) {
	s.withAction(w, r, func(who visitor, a page.Action) {
		key := formKey{token: who.token}
		if who.Role == web.RoleOperate { // a viewer could fill the list
			key.form = a.Form
		}
		sent, isNew := s.actions.submit(key, notice{text: "In progress: " + titleOf(a)})
		if isNew {
			// The second click cancels the first request.
			seen, err := s.prepare(context.WithoutCancel(r.Context()), who, &a)
			a.Problem = problemOfForm(a, strings.TrimSpace(r.PostFormValue("confirm")))
			switch {
			case err != nil:
				s.actions.finish(sent, refusal(err, seen))
			case a.Problem != "":
				s.actions.finish(sent, notice{text: a.Problem, refused: true})
				s.writeForm(w, http.StatusUnprocessableEntity, s.viewFor(who, seen), a)
				s.actions.put(who.token, notice{ended: time.Now()}) // the form shows the problem
				return
			default:
				s.actions.start(sent, func(say func(string)) notice { return s.run(who.token, a, say) })
			}
		}
		select {
		case <-sent.finished:
		case <-time.After(answerWait):
		case <-r.Context().Done():
		}
		http.Redirect(w, r, "/", http.StatusSeeOther)
	})
}

// problemOfForm returns why a form is not complete, or "". typed is the visitor's confirmation.
func problemOfForm(a page.Action, typed string) string {
	needsDuration := a.Kind == page.MaintenanceOn || a.Kind == page.Mute
	switch {
	case a.Type != "" && typed != a.Type:
		return fmt.Sprintf("Nothing was done. To confirm, type %s.", a.Type)
	case typed == "":
		return "Nothing was done, because it was not confirmed."
	case needsDuration && durationOf(a) <= 0:
		return "This needs a duration, such as 2h."
	}
	return ""
}

// durationOf returns how long maintenance mode or a mute is to last, or 0.
func durationOf(a page.Action) time.Duration {
	lasts, err := terminal.ParseDuration(a.For)
	if err != nil || (a.Kind != page.MaintenanceOn && a.Kind != page.Mute) {
		return 0
	}
	return lasts
}

// run carries out an action, and returns its result with the state that has followed.
func (s *Server) run(token string, a page.Action, say func(string)) notice {
	result := s.carryOut(token, a, func(text string) { say("In progress: " + titleOf(a) + ": " + sentence(text)) })
	after, _ := s.watcher.pollAfter(s.ctx, token, time.Now()) // without it, the next poll would clear the result
	result.outline = after.outline()
	return result
}

func titleOf(a page.Action) string {
	return strings.Join(strings.Fields(strings.ReplaceAll(a.Kind, "-", " ")+" "+a.Service+" "+a.Node+" "+a.ID), " ")
}

// carryOut sends an action to keeponed, and returns its result.
func (s *Server) carryOut(token string, a page.Action, say func(string)) notice {
	ctx, cancel := context.WithTimeout(s.ctx, actionTimeout)
	defer cancel()
	onLine := func(line json.RawMessage) {
		var p api.Progress
		if json.Unmarshal(line, &p) == nil && p.Text != "" {
			say(p.Text)
		}
	}
	if isForVMs(a) {
		return s.changeVMs(ctx, token, a, onLine)
	}
	if a.Kind == page.DrillRestore {
		var drilled volume.RestoreDrilled
		err := s.daemon.Call(ctx, token, volume.MethodDrillRestore, volume.DrillRequest{Service: core.ServiceName(a.Service)}, onLine, &drilled)
		switch {
		case err != nil:
			return failure(err)
		case drilled.Failure != "":
			return notice{text: fmt.Sprintf("Failed: %s %s itself was not touched.", sentence(drilled.Failure), a.Service), refused: true}
		}
		return notice{text: fmt.Sprintf("%s. %s", volume.RestoreDrillDone(drilled, core.ServiceName(a.Service)), volume.RestoreDrillText(drilled))}
	}
	method, ask := api.MethodRequest, any(requestOf(a))
	if a.Kind == page.Mute || a.Kind == page.Unmute {
		method, ask = api.MethodMute, api.Mute{ID: a.ID, For: durationOf(a), ShownEvent: a.Shown.Event}
	}
	if a.Kind == page.PowerOn {
		method, ask = api.MethodPowerOn, api.PowerOn{Machine: core.NodeName(a.Node)}
	}
	var answer api.Answer
	if err := s.daemon.Call(ctx, token, method, ask, onLine, &answer); err != nil {
		return failure(err)
	}
	text := sentence(answer.Text)
	if text == "" {
		text = "As requested."
	}
	switch answer.State {
	case core.RequestRefused:
		return notice{text: "Refused: " + text, refused: true}
	case core.RequestFailed:
		return notice{text: "Failed: " + text, refused: true}
	case core.RequestOpen, core.RequestDone:
	}
	return notice{text: "Done: " + text}
}

// failure returns the notice for an action without a result.
func failure(err error) notice {
	if rpc.IsRefused(err) {
		return notice{text: "Refused: " + sentence(err.Error()), refused: true}
	}
	return notice{text: "It is not known whether this was done: " + sentence(err.Error()) + " The history shows it.", refused: true}
}

// sentence returns the text with a full stop.
func sentence(text string) string {
	text = strings.TrimSpace(text)
	if text == "" || strings.HasSuffix(text, ".") {
		return text
	}
	return text + "."
}
