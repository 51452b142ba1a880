package page

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"net/http"
	"path"
	"strings"
)

//go:embed assets
var assetFiles embed.FS

// asset is a file that pages load.
type asset struct {
	path    string // contains a hash of the content, so browsers can cache the file
	kind    string
	content []byte
}

var assets = readAssets()

var assetKinds = map[string]string{
	".css": "text/css; charset=utf-8",
	".js":  "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

func readAssets() map[string]asset {
	files, err := assetFiles.ReadDir("assets")
	if err != nil {
		panic(err) // the file is embedded in the binary
	}
	all := map[string]asset{}
	for _, file := range files {
		content, err := assetFiles.ReadFile("assets/" + file.Name())
		if err != nil {
			panic(err)
		}
		extension := path.Ext(file.Name())
		hash := sha256.Sum256(content)
		name := strings.TrimSuffix(file.Name(), extension) + "-" + hex.EncodeToString(hash[:6]) + extension
		all[file.Name()] = asset{"/assets/" + name, assetKinds[extension], content}
	}
	return all
}

// assetPath returns the path of a file in the folder assets.
func assetPath(file string) (string, error) {
	a, has := assets[file]
	if !has {
		return "", fmt.Errorf("there is no asset %s", file)
	}
	return a.path, nil
}

// Assets serves the style sheet, the script and the icon below /assets/.
func Assets() http.Handler {
	byPath := map[string]asset{}
	for _, a := range assets {
		byPath[a.path] = a
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a, has := byPath[r.URL.Path]
		if !has {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", a.kind)
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
		_, _ = w.Write(a.content) // an error means that the browser has disconnected
	})
}
