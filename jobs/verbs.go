package jobs

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/history"
)

// Verbs of Command, with the arguments they take. A node accepts a verb only if it has an entry in internal/node/calls.go.
const (
	VerbSubmit    = "submit"    // yaml, file, until_end, from, yes, graph, rival_of
	VerbNeeds     = "needs"     // yaml, file: which files a spec needs beside itself
	VerbUpload    = "upload"    // graph, then part, parts, data, file: a graph file, in parts
	VerbJobs      = "jobs"      //
	VerbJob       = "job"       //
	VerbSpec      = "spec"      // of a job: its YAML, with every choice and default written out
	VerbMembers   = "members"   //
	VerbPause     = "pause"     //
	VerbResume    = "resume"    // max_bad_rows ("": as it is)
	VerbCancel    = "cancel"    //
	VerbFinish    = "finish"    // a last snapshot, then finished
	VerbSavepoint = "savepoint" // label, why: a snapshot now, kept by name
	VerbVersions  = "versions"  // model, evidence
	VerbExplain   = "explain"   // model, version ("" or "champion": what serves)
	VerbRivals    = "rivals"    // model
	VerbPromote   = "promote"   // model, version, why
	VerbRollback  = "rollback"  // model, version ("": the one before), why

	VerbImport = "import" // by a typed call alone

	VerbEvents          = "events"           // of a job: what happened to it
	VerbDelete          = "delete"           // kind: job or model, dry: only say what would go
	VerbReplayDead      = "replay-dead"      // reason, limit ("": all)
	VerbSavepoints      = "savepoints"       // those of a job
	VerbDeleteSavepoint = "delete-savepoint" // label
)

// Reads reports whether a verb changes nothing.
//
// Deprecated: Nodes no longer use it, and it returns false for verbs that are added later.
func Reads(verb string) bool {
	switch verb {
	case VerbJobs, VerbJob, VerbSpec, VerbMembers, VerbVersions, VerbExplain, VerbRivals, VerbEvents, VerbSavepoints, history.VerbJudged, history.VerbMatters, history.VerbLearned:
		return true
	}
	return false
}

// Command carries out a verb on a job (or on args["model"]) in the name of args["by"], and
// returns its answer as JSON.
func (svc *Service) Command(ctx context.Context, job, verb string, args map[string]string) ([]byte, error) {
	v, err := svc.command(ctx, job, verb, args)
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

func (svc *Service) command(ctx context.Context, job, verb string, args map[string]string) (any, error) {
	switch verb {
	case VerbSubmit:
		return svc.Accept(ctx, &Submission{
			YAML: []byte(args["yaml"]), File: args["file"], UntilEnd: args["until_end"] == "true", Graph: args["graph"],
			From: From{Name: args["from"], Yes: args["yes"] == "true"}, RivalOf: args["rival_of"],
		})
	case VerbNeeds:
		return NeedsOf([]byte(args["yaml"]), args["file"])
	case VerbUpload:
		return svc.uploads.Part(ctx, args)
	case VerbJobs:
		return svc.Statuses(ctx)
	case VerbJob:
		return svc.Status(ctx, job)
	case VerbSpec:
		return svc.Spec(ctx, job)
	case VerbMembers:
		return svc.Members(ctx)
	case VerbPause:
		return svc.Pause(ctx, job, args["by"])
	case VerbResume:
		return svc.Resume(ctx, job, args["max_bad_rows"])
	case VerbCancel, VerbFinish:
		return svc.End(ctx, job, args["by"], verb == VerbCancel)
	case VerbSavepoint:
		return svc.Savepoint(ctx, job, args["label"], args["by"], args["why"])
	case VerbEvents:
		return svc.Events(ctx, job)
	case VerbDelete:
		return svc.Delete(ctx, args["kind"], job, args["dry"] == "true", args["by"])
	case VerbReplayDead:
		return svc.ReplayDead(ctx, job, args["reason"], args["limit"])
	case VerbSavepoints:
		return svc.Savepoints(ctx, job)
	case VerbDeleteSavepoint:
		return svc.DeleteSavepoint(ctx, job, args["label"])
	case history.VerbLearned:
		return svc.learned(ctx, job)
	case VerbVersions, VerbExplain, VerbRivals, VerbPromote, VerbRollback, history.VerbJudged, history.VerbMatters:
		return svc.judge(ctx, verb, args)
	}
	return nil, tidemill.Invalid("unknown command %q", "", verb)
}

func (svc *Service) judge(ctx context.Context, verb string, args map[string]string) (any, error) {
	if svc.cfg.Judge == nil {
		return nil, fmt.Errorf("%s: this node knows no judge: %w", verb, tidemill.ErrNotReady)
	}
	return svc.cfg.Judge.Answer(ctx, verb, args)
}
