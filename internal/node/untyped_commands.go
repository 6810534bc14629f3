package node

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/judge"
)

// answerCommand answers the verbs of the call Command that the previous release sends without trying a typed call: from
// its web page, its command report and its Python package. They keep working while a cluster is upgraded. Nothing in
// this release sends a command.
func (n *Node) answerCommand(ctx context.Context, verb, job, by string, args map[string]string) (any, error) {
	if _, ok := callTable[verbKey+verb]; !ok {
		return nil, tidemill.Invalid("unknown command %q", "upgrade the program that sent it", verb)
	}
	switch q := (clusterQueries{n}); verb {
	case "jobs":
		return q.Jobs(ctx)
	case "members":
		return q.Members(ctx)
	case "spec":
		if err := snapshot.CheckName("job", job); err != nil {
			return nil, err
		}
		return q.Spec(ctx, job)
	}
	return n.answerModelCommand(ctx, verb, by, args)
}

func (n *Node) answerModelCommand(ctx context.Context, verb, by string, args map[string]string) (any, error) {
	j, model := judgeProxy{n}, args["model"]
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	version, err := registry.ParseVersion(args["version"])
	if err != nil {
		return nil, err
	}
	switch verb {
	case "versions":
		return clusterQueries{n}.Versions(ctx, model, args["evidence"] == "true")
	case "explain":
		return runUnlessStorageOutage(ctx, n, func(ctx context.Context) (judge.Explanation, error) { return j.Explain(ctx, model, version) })
	case judge.VerbLabel:
		if version == 0 && args["version"] != "" {
			return nil, tidemill.Invalid("a label cannot point to \"champion\"", "give a version number; requests without a label already get the serving version")
		}
		return j.Label(ctx, judge.Label{Model: model, Name: args["name"], Version: version, By: by, Why: args["why"]})
	}
	return j.ByHand(ctx, judge.Order{Kind: verb, Model: model, Version: version, By: by, Why: args["why"]})
}
