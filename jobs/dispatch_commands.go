package jobs

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/history"
)

// The verbs of Command. A node accepts a verb only if it has an entry in internal/node/authorization_table.go. Do not add verbs: a
// new operation gets a typed RPC.
const (
	VerbSubmit    = "submit"    // submits a job; arguments: yaml, file, until_end, from, yes, graph, rival_of
	VerbNeeds     = "needs"     // lists the files that a spec refers to; arguments: yaml, file
	VerbUpload    = "upload"    // uploads a graph file in parts; arguments: graph, then part, parts, data, file
	VerbJobs      = "jobs"      // returns the status of all jobs
	VerbJob       = "job"       // returns the status of one job
	VerbSpec      = "spec"      // returns a job's YAML, with every choice and default written out
	VerbMembers   = "members"   // lists the cluster's members
	VerbPause     = "pause"     // pauses a job
	VerbResume    = "resume"    // resumes a job; argument: max_bad_rows ("" keeps the budget)
	VerbCancel    = "cancel"    // ends a job without a last snapshot
	VerbFinish    = "finish"    // ends a job after a last snapshot
	VerbSavepoint = "savepoint" // takes a snapshot and keeps it by name; arguments: label, why
	VerbVersions  = "versions"  // lists a model's versions; arguments: model, evidence
	VerbExplain   = "explain"   // explains a decision; arguments: model, version ("" for the champion)
	VerbRivals    = "rivals"    // lists a model's rivals; argument: model
	VerbPromote   = "promote"   // makes a version the champion; arguments: model, version, why
	VerbRollback  = "rollback"  // rolls back; arguments: model, version ("" for the previous one), why

	VerbImport = "import" // imports a model file; available only as a typed RPC

	VerbEvents          = "events"           // returns a job's event history
	VerbDelete          = "delete"           // deletes a job or model; arguments: kind (job or model), dry
	VerbReplayDead      = "replay-dead"      // replays dead letters; arguments: reason, limit ("" for all)
	VerbSavepoints      = "savepoints"       // lists a job's savepoints
	VerbDeleteSavepoint = "delete-savepoint" // deletes a savepoint; argument: label
)

// Command executes a verb on a job (or on args["model"]) on behalf of the user args["by"], and returns the result as
// JSON.
func (svc *Service) Command(ctx context.Context, job, verb string, args map[string]string) ([]byte, error) {
	v, err := svc.dispatchCommand(ctx, job, verb, args)
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

func (svc *Service) dispatchCommand(ctx context.Context, job, verb string, args map[string]string) (any, error) {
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
		return svc.LearningCurve(ctx, job)
	case VerbVersions, VerbExplain, VerbRivals, VerbPromote, VerbRollback, history.VerbJudged, history.VerbMatters:
		return svc.runJudgeCommand(ctx, verb, args)
	}
	return nil, tidemill.Invalid("unknown command %q", "", verb)
}

func (svc *Service) runJudgeCommand(ctx context.Context, verb string, args map[string]string) (any, error) {
	if svc.cfg.Judge == nil {
		return nil, fmt.Errorf("%s: this node has no judge: %w", verb, tidemill.ErrNotReady)
	}
	return svc.cfg.Judge.Answer(ctx, verb, args)
}
