package kserve

import (
	"net/http"

	"github.com/tidemill/tidemill/serving"
)

// New returns the protocol for a server.
func New(s *serving.Server) serving.Protocol {
	return serving.Protocol{Routes: []serving.Route{
		{
			Method: http.MethodGet, Path: "/v1/models", Verb: serving.Describe,
			Handle: func(w http.ResponseWriter, r *http.Request) {
				serving.Respond(w, http.StatusOK, map[string]any{"models": s.Models(r.Context())})
			},
		},
		// KServe's client checks liveness at this path. Browsers get the node's web page instead, if it has one.
		{
			Method: http.MethodGet, Path: "/", Verb: serving.Probe,
			Handle: func(w http.ResponseWriter, _ *http.Request) {
				serving.Respond(w, http.StatusOK, map[string]string{"status": "alive"})
			},
		},
	}}
}
