package page

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"

	"github.com/tidemill/tidemill/internal/quality/chart"
)

//go:embed static
var static embed.FS

// The style sheets and the scripts of the page, in the order in which they apply.
var (
	styleSheets = []string{"style.css", "charts.css"}
	scripts     = []string{"common.js", "overview.js", "charts.js", "predict.js", "incidents.js", "model.js", "script.js"}
)

// policy is the page's Content Security Policy. It forbids external resources, and embedding the page in a frame.
const policy = "default-src 'none'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// document returns index.html with the style sheets and scripts in it, and a policy that allows only these. A browser then asks for
// the state as soon as it has the document, and does not wait for eight more responses first.
var document = sync.OnceValues(func() (html, documentPolicy string) {
	html, _ = readStatic("index.html") // TestPageStandsAlone fails if a file is missing
	documentPolicy = policy
	inline := func(tag string, files []string) {
		var b strings.Builder
		for _, name := range files {
			text, _ := readStatic(name)
			b.WriteString(text)
		}
		text := strings.ReplaceAll(b.String(), "\r\n", "\n") // a browser does the same before it computes the hash
		html = strings.Replace(html, "<"+tag+">", "<"+tag+">"+text, 1)
		hash := sha256.Sum256([]byte(text))
		documentPolicy += fmt.Sprintf("; %s-src 'sha256-%s'", tag, base64.StdEncoding.EncodeToString(hash[:]))
	}
	inline("script", scripts)
	inline("style", styleSheets)
	return html, documentPolicy
})

// readStatic returns a file of static/, or the charts' style sheet.
func readStatic(name string) (string, error) {
	if name == "charts.css" {
		return chart.CSS, nil
	}
	data, err := static.ReadFile("static/" + name)
	return string(data), err
}

func serveIndex(w http.ResponseWriter, _ *http.Request) {
	html, documentPolicy := document()
	w.Header().Set("Content-Security-Policy", documentPolicy)
	writeText(w, "text/html", html)
}

// serveAsset responds with a single style sheet or script.
func serveAsset(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/page/")
	mediaType := map[string]string{".css": "text/css", ".js": "text/javascript"}[path.Ext(name)]
	text, err := readStatic(name)
	if mediaType == "" || err != nil {
		writeError(w, http.StatusNotFound, "no such page")
		return
	}
	writeText(w, mediaType, text)
}

func writeText(w http.ResponseWriter, mediaType, text string) {
	w.Header().Set("Content-Type", mediaType+"; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	_, _ = io.WriteString(w, text) // fails only if the client has gone
}
