package browser

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

// axeFile is axe-core. It is in BinDir.
const axeFile = "axe.min.js"

var (
	PhoneSize = [2]int{390, 844}
	Desktop   = [2]int{1280, 900}
)

// PassesAxe returns an error if axe-core finds a serious violation in the page. It logs the others.
func (w Visit) PassesAxe() error {
	var violations []struct {
		Rule, Impact, Help string
		Elements           []string
	}
	if err := w.Ask(Order{Do: "audit", In: filepath.Join(w.BinDir, axeFile), Limit: time.Minute}, &violations); err != nil {
		return err
	}
	var serious []error
	for _, v := range violations {
		found := fmt.Errorf("axe-core: %s, %s: %s: %q", v.Rule, v.Impact, v.Help, v.Elements)
		w.Logf("%v", found)
		if !slices.Contains([]string{"minor", "moderate"}, v.Impact) {
			serious = append(serious, found)
		}
	}
	return errors.Join(serious...)
}
