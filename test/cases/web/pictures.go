package web

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// screens lists the devices for which each scene is checked. The last one stays selected.
var screens = []struct {
	name string
	size [2]int
	dark bool
}{{"desktop", browser.Desktop, false}, {"desktop-dark", browser.Desktop, true}, {"phone-dark", browser.PhoneSize, true}, {"phone", browser.PhoneSize, false}}

// picture returns the file of a picture.
func picture(w browser.Visit, name string) string {
	return filepath.Join(w.Work, lab.ResultFolder, name+".png")
}

// pictures saves the whole page as each screen shows it, and checks its width and its accessibility there.
func pictures(w browser.Visit, name string) func() error {
	return func() error {
		var failures []error
		for _, screen := range screens {
			var wide bool
			err := harness.InTurn(
				w.Orders(
					browser.Order{Do: "window", Size: screen.size, Dark: screen.dark},
					browser.Order{Do: "evaluate", In: "getSelection().removeAllRanges(); document.activeElement.blur(); scrollTo(0, 0)"},
					browser.Order{Do: "screenshot-all", In: picture(w, name+"-"+screen.name), Limit: time.Minute}),
				func() error { return w.Evaluate("document.documentElement.scrollWidth > innerWidth", &wide) },
				w.PassesAxe,
			)
			if wide {
				err = errors.Join(err, errors.New("the page is wider than the window"))
			}
			if err != nil {
				failures = append(failures, fmt.Errorf("%s on a %s: %w", name, screen.name, err))
			}
		}
		return errors.Join(failures...)
	}
}

// manualPicture saves the top of the page for `make manual`.
func manualPicture(w browser.Visit, name string, height int) func() error {
	return func() error {
		return harness.InTurn(
			w.Orders(
				browser.Order{Do: "window", Size: [2]int{browser.Desktop[0], height}},
				browser.Order{Do: "evaluate", In: "scrollTo(0, 0)"},
				browser.Order{Do: "screenshot", In: picture(w, name)}),
			func() error { return browser.ShrinkPicture(picture(w, name)) },
		)
	}
}
