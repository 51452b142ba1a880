package page

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/web"
)

func parse(t testing.TB, write func(io.Writer) error) *html.Node {
	t.Helper()
	var b bytes.Buffer
	if err := write(&b); err != nil {
		t.Fatal(err)
	}
	root, err := html.Parse(&b)
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// TestPolicy: the pages work under a content security policy that allows only this server's files.
// They have no inline style or script, and load nothing from another host.
func TestPolicy(t *testing.T) {
	for name, write := range pages(t) {
		for n := range parse(t, write).Descendants() {
			if n.Type != html.ElementNode {
				continue
			}
			if n.Data == "style" || n.Data == "script" && n.FirstChild != nil {
				t.Errorf("%s: inline %s", name, n.Data)
			}
			for _, a := range n.Attr {
				switch {
				case a.Key == "style" || strings.HasPrefix(a.Key, "on"):
					t.Errorf("%s: <%s %s=%q>", name, n.Data, a.Key, a.Val)
				case n.Data == "a" && strings.HasPrefix(a.Val, "https://"): // the manual, and other nodes
				case n.Data == "a" && strings.HasSuffix(a.Val, "/fireedge/sunstone"):
				case slices.Contains([]string{"src", "href", "action"}, a.Key) && (a.Val == "" || !strings.HasPrefix(a.Val, "/") && a.Val[0] != '#' || strings.HasPrefix(a.Val, "//")):
					t.Errorf("%s: %s=%q is not on this server", name, a.Key, a.Val)
				}
			}
		}
	}
	for name, a := range assets {
		for _, word := range []string{"url(", "@import", "http:", "https:", "innerHTML", "eval("} {
			if strings.Contains(strings.ReplaceAll(string(a.content), "http://www.w3.org/2000/svg", ""), word) {
				t.Errorf("%s has %q", name, word)
			}
		}
	}
}

// TestStructure: a page has one main heading, unique IDs and keys, and a label for each field.
func TestStructure(t *testing.T) {
	for name, write := range pages(t) {
		headings, ids, labels, keys := 0, map[string]bool{}, map[string]bool{}, map[string]bool{}
		var fields []string
		for n := range parse(t, write).Descendants() {
			if n.Type != html.ElementNode {
				continue
			}
			attributes := map[string]string{}
			for _, a := range n.Attr {
				attributes[a.Key] = a.Val
			}
			if id := attributes["id"]; id != "" {
				if ids[id] {
					t.Errorf("%s: two elements have the ID %s", name, id)
				}
				ids[id] = true
			}
			if key := fmt.Sprintf("%p %s", n.Parent, attributes["data-key"]); attributes["data-key"] != "" {
				if keys[key] {
					t.Errorf("%s: two elements have the key %s", name, attributes["data-key"])
				}
				keys[key] = true
			}
			switch n.Data {
			case "h1":
				headings++
			case "label":
				labels[attributes["for"]] = true
			case "input", "select":
				if attributes["type"] != "hidden" {
					fields = append(fields, attributes["id"])
				}
			}
		}
		if headings != 1 {
			t.Errorf("%s has %d main headings", name, headings)
		}
		for _, id := range fields {
			if !labels[id] {
				t.Errorf("%s: the field %q has no label", name, id)
			}
		}
	}
}

// FuzzTextsStayInTheirElements: whatever names, reasons and other texts contain, the page has the
// same elements and attributes.
func FuzzTextsStayInTheirElements(f *testing.F) {
	for _, text := range []string{
		`<script>alert(1)</script>`, `"><img src=x onerror=alert(1)>`, `' onclick='alert(1)`, `</title></style></textarea>-->`, `{{.}}`, "\x00\x1b[2J", "\u202egnorw",
		"&lt;b&gt;", "javascript:alert(1)", "a b\tc\nd", "\xff\xfe", "%22%3E<", "]]>",
	} {
		f.Add(text)
	}
	samples := []View{view(f, stuck(), web.RoleOperate), view(f, moved(), web.RoleOperate), view(f, maintenance(), web.RoleView), haltedRoll(f).view(f, Query{})}
	f.Fuzz(func(t *testing.T, text string) {
		text = "x" + strings.ReplaceAll(text, "`", "'") + "x" // backquotes mark commands
		if got, want := elementsWithVMsNamed(t, text), elementsWithVMsNamed(t, "x"); got != want {
			t.Errorf("the page with VMs named %q has other elements:\n%s\nwant:\n%s", text, got, want)
		}
		for i, sample := range samples {
			for name, write := range map[string]func(io.Writer, View) error{
				"document": Document,
				"confirm": func(w io.Writer, v View) error {
					s := v.Notice
					return Confirm(w, v, Action{s, s, s, s, s, s, s, s, s, s, api.Shown{Holder: core.NodeName(s)}})
				},
				"login": func(w io.Writer, v View) error { return Login(w, v.Notice) },
			} {
				want := elements(parse(t, func(w io.Writer) error { return write(w, withTexts(sample, "x")) }))
				got := elements(parse(t, func(w io.Writer) error { return write(w, withTexts(sample, text)) }))
				if got != want {
					t.Errorf("%s %d with %q has other elements:\n%s\nwant:\n%s", name, i, text, got, want)
				}
			}
		}
	})
}

// elementsWithVMsNamed returns the elements of a page whose VMs and whose search all have the same name.
func elementsWithVMsNamed(t *testing.T, name string) string {
	t.Helper()
	c := unprotected(t)
	for i := range c.report.VMs {
		c.report.VMs[i].Name = name + "`" + name
	}
	return elements(parse(t, func(w io.Writer) error { return Document(w, c.view(t, Query{Search: name, Host: "n2"})) }))
}

// elements returns the names of all elements with those of their attributes.
func elements(root *html.Node) string {
	var b strings.Builder
	for n := range root.Descendants() {
		if n.Type == html.TextNode {
			continue
		}
		fmt.Fprintf(&b, "%d", n.Type)
		if n.Type == html.ElementNode {
			b.WriteString(n.Data)
		}
		for _, a := range n.Attr {
			b.WriteString(" " + a.Key)
		}
		b.WriteString("\n")
	}
	return b.String()
}

// withTexts returns a copy of a View in which each text that is not empty is replaced. Roles and
// severities are kept, because they choose what is shown.
func withTexts(v View, text string) View {
	v.Notice = "x"
	out := reflect.New(reflect.TypeOf(v)).Elem()
	replaceTexts(out, reflect.ValueOf(v), text)
	return out.Interface().(View)
}

func replaceTexts(to, from reflect.Value, text string) {
	switch from.Kind() {
	case reflect.String:
		if kind := from.Type().PkgPath(); kind == "" && from.Len() > 0 {
			to.SetString(text)
			return
		}
	case reflect.Struct:
		to.Set(from)
		for i := range from.NumField() {
			if from.Type().Field(i).IsExported() {
				replaceTexts(to.Field(i), from.Field(i), text)
			}
		}
		return
	case reflect.Slice:
		if !from.IsNil() {
			to.Set(reflect.MakeSlice(from.Type(), from.Len(), from.Len()))
			for i := range from.Len() {
				replaceTexts(to.Index(i), from.Index(i), text)
			}
		}
		return
	case reflect.Pointer:
		if !from.IsNil() {
			to.Set(reflect.New(from.Type().Elem()))
			replaceTexts(to.Elem(), from.Elem(), text)
		}
		return
	}
	to.Set(from)
}

var variable = regexp.MustCompile(`--([a-z-]+): #([0-9a-f]{6});`)

// TestContrast: each text has a contrast of at least 4.5 to its background, in both colour schemes.
func TestContrast(t *testing.T) {
	light, dark, _ := strings.Cut(string(assets["page.css"].content), "prefers-color-scheme: dark")
	for scheme, css := range map[string]string{"light": light, "dark": dark} {
		colors := map[string]string{}
		for _, m := range variable.FindAllStringSubmatch(css, -1) {
			colors[m[1]] = m[2]
		}
		for back, texts := range map[string][]string{
			"back": {"text", "dim", "link"}, "card": {"text", "dim", "link", "good", "wait", "soon", "now"}, "link": {"on-link"},
			"good-back": {"text", "dim"}, "wait-back": {"text", "dim"}, "soon-back": {"text", "dim"}, "now-back": {"text", "dim"},
		} {
			for _, text := range texts {
				a, b := luminance(t, colors[text]), luminance(t, colors[back])
				if ratio := (max(a, b) + 0.05) / (min(a, b) + 0.05); ratio < 4.5 {
					t.Errorf("%s: %s on %s has a contrast of %.1f", scheme, text, back, ratio)
				}
			}
		}
	}
}

// luminance returns the relative luminance of a colour, as defined by WCAG 2.
func luminance(t *testing.T, color string) float64 {
	t.Helper()
	sum := 0.0
	for i, weight := range []float64{0.2126, 0.7152, 0.0722} {
		if len(color) != 6 {
			t.Fatalf("no colour: %q", color)
		}
		n, err := strconv.ParseUint(color[2*i:2*i+2], 16, 8)
		if err != nil {
			t.Fatal(err)
		}
		c := float64(n) / 255
		if c <= 0.04045 {
			c /= 12.92
		} else {
			c = math.Pow((c+0.055)/1.055, 2.4)
		}
		sum += weight * c
	}
	return sum
}
