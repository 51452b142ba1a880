package features

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	// repositoryURL precedes a path in links from the web page, the dashboard and the alert rules.
	repositoryURL = "https://github.com/keepone-ha/keepone/blob/main/"
	// installedDocs is the directory in which the package installs the manual.
	installedDocs = "/usr/share/doc/keepone/"
)

var (
	codeFence    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan     = regexp.MustCompile("`[^`\n]*`")
	headingLine  = regexp.MustCompile(`(?m)^#{1,6} +(.+)$`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
	inlineLink   = regexp.MustCompile(`\[([^\]]*)\]\(([^)\s]+)(?: +"[^"]*")?\)`)
	otherLink    = regexp.MustCompile(`(?m)^\[[^\]]+\]: +(\S+)|<(?:img|a) [^>]*(?:src|href)="([^"]+)"`)
	manualFields = regexp.MustCompile(`Page:\s*"([^"]+)",\s*Section:\s*"([^"]+)"`)

	// pageReference matches the name of a page in a message or a comment. A section may be named in the forms
	// `"Section" in PAGE`, `PAGE#anchor`, `PAGE, Section` and `PAGE, "Section"`.
	pageReference = regexp.MustCompile(`(?:\\?"(?P<before>[A-Z][^"\\\n]*)\\?" in )?` +
		`(?P<page>(?:https:)?[\w./-]*\w\.md(?:\.gz)?)\b(?:#(?P<anchor>[\w-]+))?` +
		`(?:, \\?"?(?P<after>[A-Z][ a-z][\w ',-]*))?`)
)

// sourceExtensions are the kinds of file, besides Markdown, that refer to pages.
var sourceExtensions = []string{".go", ".html", ".yml", ".json", ".toml", ".txt", ".txtar"}

// inventedPages lists the files that name pages which are not meant to exist.
var inventedPages = []string{
	".github/workflows/release.yml",
	"cmd/features/links_test.go",
	"cmd/features/schema_test.go",
	"cmd/keepone/quotes_test.go",
	"packaging/docs_test.go",
	"packaging/man/main.go",
	"test/fresh/release_test.go",
	"test/internal/progress/progress_test.go",
}

// TestLinks checks the links in all Markdown files, and the references to pages in messages, comments,
// templates and alert rules.
func TestLinks(t *testing.T) {
	checker, err := checkLinks(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, broken := range checker.broken {
		t.Error(broken)
	}
	if checker.checked < 300 {
		t.Errorf("found only %d links", checker.checked)
	}
}

func TestLinkChecker(t *testing.T) {
	const page = "# Guide\n## A node can't start\n## `[power]`\n## Limits\n## Limits\n```\n# Comment\n```\n"
	tests := []struct {
		name, file, good, bad string
	}{
		{"page", "README.md", "[a](docs/guide.md)", "[a](guide.md)"},
		{"link over two lines", "README.md", "[a\nb](docs/guide.md)", "[a\nb](docs/gone.md)"},
		{"directory", "docs/a.md", "[a](images)", "[a](pictures)"},
		{"image", "docs/a.md", "![a](images/a.png)", "![a](images/b.png)"},
		{"HTML image", "docs/a.md", `<img src="images/a.png">`, `<img src="images/b.png">`},
		{"link definition", "docs/a.md", "[a]: guide.md", "[a]: gone.md"},
		{"anchor", "docs/dev/a.md", "[a](../guide.md#a-node-cant-start)", "[a](../guide.md#a-node)"},
		{"anchor of a code span", "docs/a.md", "[`[power]`](guide.md#power)", "[`[power]`](guide.md#ups)"},
		{"repeated heading", "docs/a.md", "[a](guide.md#limits-1)", "[a](guide.md#limits-2)"},
		{"comment in a code block", "docs/a.md", "[a](guide.md#guide)", "[a](guide.md#comment)"},
		{"own anchor", "docs/a.md", "# Top\n[a](#top)", "# Top\n[a](#bottom)"},
		{"man page", "man/a.8.md", installedDocs + "guide.md", installedDocs + "gone.md"},
		{"pages are not compressed", "pkg/a.go", installedDocs + "guide.md", installedDocs + "guide.md.gz"},
		{"comment", "pkg/a.go", "// See docs/guide.md.", "// See docs/gone.md."},
		{"link in a string", "pkg/a.go", `"[a](guide.md#limits)"`, `"[a](guide.md#gone)"`},
		{"section after the page", "pkg/a.go", `"(` + installedDocs + `guide.md, Limits)"`, `"(` + installedDocs + `guide.md, Gone)"`},
		{"quoted section", "pkg/a.go", `"guide.md, \"A node can't start\""`, `"guide.md, \"A node\""`},
		{"section before the page", "pkg/a.go", `"\"Limits\" in guide.md"`, `"\"Gone\" in guide.md"`},
		{"report.Manual", "pkg/a.go", `Manual{Page: "guide.md", Section: "Limits"}`, `Manual{Page: "guide.md", Section: "Gone"}`},
		{"alert rule", "rules.yml", repositoryURL + "docs/guide.md#limits", repositoryURL + "docs/guide.md#gone"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			for text, wantBroken := range map[string]int{test.good: 0, test.bad: 1} {
				checker, err := checkLinks(fstest.MapFS{
					"docs/guide.md":     {Data: []byte(page)},
					"docs/images/a.png": {},
					test.file:           {Data: []byte(text)},
				})
				if err != nil {
					t.Fatal(err)
				}
				if checker.checked == 0 || len(checker.broken) != wantBroken {
					t.Errorf("%q: checked %d links and found %q, want %d broken", text, checker.checked, checker.broken, wantBroken)
				}
			}
		})
	}
}

// linkChecker collects the broken links of a repository.
type linkChecker struct {
	repository fs.FS
	checked    int
	broken     []string
}

// checkLinks checks every Markdown and source file of a repository.
func checkLinks(repository fs.FS) (*linkChecker, error) {
	c := &linkChecker{repository: repository}
	err := fs.WalkDir(repository, ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (file == ".git" || file == "build") {
			return fs.SkipDir
		}
		isMarkdown := path.Ext(file) == ".md"
		isSource := slices.Contains(sourceExtensions, path.Ext(file)) && !slices.Contains(inventedPages, file)
		if !entry.Type().IsRegular() || (!isMarkdown && !isSource) {
			return nil
		}
		text, err := fs.ReadFile(repository, file)
		if err != nil {
			return err
		}
		if isMarkdown {
			c.checkMarkdown(file, string(text))
		} else {
			c.checkSource(file, string(text))
		}
		return nil
	})
	return c, err
}

// checkMarkdown checks the links and images of a page, and the installed pages that it names.
func (c *linkChecker) checkMarkdown(file, text string) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, installedDocs) {
			c.checkSource(file, line)
		}
	}
	prose := codeSpan.ReplaceAllString(codeFence.ReplaceAllString(text, ""), "")
	for _, link := range inlineLink.FindAllStringSubmatch(prose, -1) {
		c.checkTarget(file, link[2])
	}
	for _, link := range otherLink.FindAllStringSubmatch(prose, -1) {
		c.checkTarget(file, link[1]+link[2])
	}
}

// checkTarget checks the target of one link in a page. It ignores links to other sites.
func (c *linkChecker) checkTarget(file, target string) {
	name, anchor, _ := strings.Cut(target, "#")
	switch {
	case name == "":
		name = file
	case strings.HasPrefix(name, repositoryURL):
		name = strings.TrimPrefix(name, repositoryURL)
	case strings.Contains(name, ":"):
		return
	default:
		name = path.Join(path.Dir(file), name)
	}
	if c.expect(c.exists(name), file, "%s does not exist", target) {
		c.checkAnchor(file, name, anchor)
	}
}

// checkSource checks the pages and sections that a file names in its strings and comments.
func (c *linkChecker) checkSource(file, text string) {
	if !strings.Contains(text, ".md") {
		return
	}
	for _, match := range pageReference.FindAllStringSubmatch(text, -1) {
		group := func(name string) string { return match[pageReference.SubexpIndex(name)] }
		name := group("page")
		if strings.HasPrefix(name, "https:") && !strings.HasPrefix(name, repositoryURL) {
			continue
		}
		page := c.findPage(file, name)
		if c.expect(page != "", file, "%s does not exist", name) {
			c.checkAnchor(file, page, group("anchor"))
			c.checkSection(file, page, group("before"))
			c.checkSection(file, page, group("after"))
		}
	}
	for _, manual := range manualFields.FindAllStringSubmatch(text, -1) {
		page := path.Join("docs", manual[1])
		c.expect(slices.Contains(c.headings(page), manual[2]), file, "%s has no section %q", page, manual[2])
	}
}

// findPage returns the path of the page that a source file names, or "" if there is no such page.
func (c *linkChecker) findPage(file, name string) string {
	directories := []string{path.Dir(file), ".", "docs", "docs/reference", "docs/explanation"} // some text is generated into those two
	if rest, found := strings.CutPrefix(name, repositoryURL); found {
		name = rest
		directories = []string{"."}
	}
	if rest, found := strings.CutPrefix(name, installedDocs); found {
		name = rest
		directories = []string{"docs", "."}
	}
	for _, directory := range directories {
		if page := path.Join(directory, name); c.exists(page) {
			return page
		}
	}
	return ""
}

// checkAnchor checks that a page has a heading for which GitHub generates the anchor.
func (c *linkChecker) checkAnchor(file, page, anchor string) {
	if anchor == "" || path.Ext(page) != ".md" {
		return
	}
	var anchors []string
	seen := map[string]int{}
	for _, heading := range c.headings(page) {
		slug := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
		if seen[slug] == 0 {
			anchors = append(anchors, slug)
		} else {
			anchors = append(anchors, fmt.Sprintf("%s-%d", slug, seen[slug]))
		}
		seen[slug]++
	}
	c.expect(slices.Contains(anchors, anchor), file, "%s has no heading #%s", page, anchor)
}

// checkSection checks that a text begins with a heading of a page. The sentence may continue after the heading.
func (c *linkChecker) checkSection(file, page, text string) {
	if text == "" {
		return
	}
	beginsText := func(heading string) bool { return strings.HasPrefix(text, heading) }
	c.expect(slices.ContainsFunc(c.headings(page), beginsText), file, "%s has no section %q", page, text)
}

// headings returns the headings of a page, or none if the page can't be read.
func (c *linkChecker) headings(page string) []string {
	text, err := fs.ReadFile(c.repository, page)
	if err != nil {
		return nil
	}
	var headings []string
	for _, line := range headingLine.FindAllStringSubmatch(codeFence.ReplaceAllString(string(text), ""), -1) {
		headings = append(headings, inlineLink.ReplaceAllString(line[1], "$1"))
	}
	return headings
}

func (c *linkChecker) exists(name string) bool {
	_, err := fs.Stat(c.repository, name)
	return err == nil
}

// expect counts a check, records a problem in a file if the check has failed, and returns ok.
func (c *linkChecker) expect(ok bool, file, format string, args ...any) bool {
	c.checked++
	if !ok {
		c.broken = append(c.broken, file+": "+fmt.Sprintf(format, args...))
	}
	return ok
}
