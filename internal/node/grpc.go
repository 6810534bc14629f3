package node

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/net/trainerpb"
	"github.com/tidemill/tidemill/internal/stream/topics/topicspb"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
	"github.com/tidemill/tidemill/trainer/judge/judgepb"
)

// This file inspects gRPC requests, to find the names to write to the audit log.

// Interfaces of request messages that have a given field.
type (
	modelNameGetter    interface{ GetModelName() string }
	nameGetter         interface{ GetName() string }
	versionLabelGetter interface{ GetLabel() string }
	fileGetter         interface{ GetFile() string }
	byFieldGetter      interface{ GetBy() string }
	whyFieldGetter     interface{ GetWhy() string }
	reasonGetter       interface{ GetReason() string }
)

// fillFromCommonFields fills the audit record from the request's common fields, such as the job, model, topic and version.
func (r *auditRecord) fillFromCommonFields(request any) {
	r.job = requestFieldOrEmpty(request, requestWithJobName.GetJob)
	r.model = cmp.Or(requestFieldOrEmpty(request, requestWithModelName.GetModel), requestFieldOrEmpty(request, modelNameGetter.GetModelName))
	r.topic = requestFieldOrEmpty(request, requestWithTopicName.GetTopic)
	r.name = cmp.Or(requestFieldOrEmpty(request, nameGetter.GetName), requestFieldOrEmpty(request, versionLabelGetter.GetLabel))
	r.name = cmp.Or(requestFieldOrEmpty(request, fileGetter.GetFile), r.name)
	r.by = requestFieldOrEmpty(request, byFieldGetter.GetBy)
	r.why = cmp.Or(requestFieldOrEmpty(request, whyFieldGetter.GetWhy), requestFieldOrEmpty(request, reasonGetter.GetReason))
	if m, ok := request.(interface{ GetVersion() int64 }); ok {
		r.version = strconv.FormatInt(m.GetVersion(), 10)
	}
}

// requestFieldOrEmpty returns get(m), or "" if m has no such field.
func requestFieldOrEmpty[M any](m any, get func(M) string) string {
	if m, ok := m.(M); ok {
		return get(m)
	}
	return ""
}

// fillByRequestType completes the audit record for requests whose action, job or model is not in one of the common fields.
// reply is nil if the call failed.
func (r *auditRecord) fillByRequestType(request, reply any) {
	switch m := request.(type) {
	case *trainerpb.SubmitRequest:
		if s, ok := reply.(*trainerpb.Submitted); ok {
			r.job, r.model = s.GetJob().GetJob(), s.GetJob().GetModel()
		} else {
			r.job = submittedJobName(m.GetYaml(), m.GetFile())
		}
	case *trainerpb.StopOrder:
		if m.GetCancel() {
			r.verb = control.VerbCancel
		}
	case *trainerpb.DeleteOrder:
		r.name = ""
		r.noteDeleteTarget(m.GetKind(), m.GetName(), m.GetDry())
	case *topicspb.Rows:
		r.topic = m.GetInput().GetTopic()
	case *topicspb.Settings:
		var changed []string
		if m.GetPartitions() != 0 {
			changed = append(changed, fmt.Sprintf("partitions=%d", m.GetPartitions()))
		}
		if k := m.GetRetention(); k != nil {
			changed = append(changed, fmt.Sprintf("age=%v bytes=%d room=%t", time.Duration(k.GetAgeNs()), k.GetBytes(), k.GetRoom()))
		}
		r.name = strings.Join(changed, " ")
	case *judgepb.Order:
		if c, ok := reply.(*judgepb.Champion); ok { // the request may not name a version, so take it from the reply
			r.version = strconv.FormatInt(c.GetVersion(), 10)
		}
	}
}

// noteDeleteTarget records the job or model that a delete request names.
func (r *auditRecord) noteDeleteTarget(kind, name string, dry bool) {
	r.job, r.model, r.dry = name, "", dry
	if kind == control.DeletesModel {
		r.job, r.model = "", name
	}
}

// submittedJobName returns the name that a job file or SQL statement gives its job, or "" if it cannot be parsed.
func submittedJobName(text []byte, file string) string {
	if len(text) > maxAuditParse {
		return ""
	}
	if u, _ := control.UsesOf(&jobs.Submission{YAML: text, File: file}); len(u.Jobs) > 0 {
		return u.Jobs[0]
	}
	return ""
}
