package server

import (
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestRepeatedFormGetsTheFirstResult(t *testing.T) {
	s := newSite(t)
	s.daemon.answer = func(func(string)) (api.Answer, error) {
		if len(s.daemon.asked) > 1 {
			return api.Answer{}, rpc.Refuse("ann drained n2")
		}
		return api.Answer{State: core.RequestDone, Text: "n2 is drained"}, nil
	}
	ann := s.logIn("127.0.0.1", "ann")
	openForm := func() url.Values {
		_, text := s.ask(ann, "/do/drain?node=n2", nil)
		id := regexp.MustCompile(`name="form" value="(\w+)"`).FindStringSubmatch(text)[1]
		return url.Values{"node": {"n2"}, "confirm": {"yes"}, "form": {id}}
	}
	form := openForm()
	var clicks sync.WaitGroup
	for range 3 {
		clicks.Go(func() { s.ask(ann, "/do/drain", form) })
	}
	clicks.Wait()
	s.ask(ann, "/do/drain", form)
	if _, text := s.ask(ann, "/", nil); !strings.Contains(text, "Done: n2 is drained.") || s.daemon.count(api.MethodRequest) != 1 {
		t.Errorf("%d requests: %s", s.daemon.count(api.MethodRequest), text)
	}
	s.ask(ann, "/do/drain", openForm())
	if _, text := s.ask(ann, "/", nil); !strings.Contains(text, "Refused: ann drained n2.") {
		t.Errorf("a new form is a new request: %s", text)
	}
}

func TestOldFormIsNotShownAsANewResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := actions{newest: map[string]*notice{}, forms: map[formKey]*submission{}}
		key := formKey{"ann", "1"}
		sent, _ := a.submit(key, notice{})
		a.finish(sent, notice{text: "Done."})
		time.Sleep(time.Minute)
		if _, isNew := a.submit(key, notice{}); isNew || !strings.HasPrefix(a.of("ann", clusterView{}).text, "Nothing was done") {
			t.Errorf("new: %t, %+v", isNew, a.of("ann", clusterView{}))
		}
		if _, isNew := a.submit(formKey{"bob", "1"}, notice{}); !isNew {
			t.Error("bob gets the result of ann")
		}
	})
}
