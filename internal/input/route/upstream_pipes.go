package route

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// UpstreamPipes returns the pipes that should fill some topics of the cluster's stream, directly or through other pipes. Each pipe
// follows those that fill its inputs. A finished pipe does not count, and a cancelled one only if no other pipe fills its topic.
func UpstreamPipes(topics []string, pipes []wire.PipeStatus) (upstream []*wire.PipeStatus) {
	seen := map[string]bool{}
	var visit func(topics []string)
	visit = func(topics []string) {
		for _, topic := range topics {
			if seen[topic] {
				continue
			}
			seen[topic] = true
			filled := slices.ContainsFunc(pipes, func(p wire.PipeStatus) bool { return p.Into == topic && p.State != tidemill.JobCancelled })
			for i := range pipes {
				p := &pipes[i]
				replaced := p.State == tidemill.JobCancelled && filled
				if p.Into == topic && p.State != tidemill.JobFinished && !replaced {
					visit(p.Inputs())
					upstream = append(upstream, p)
				}
			}
		}
	}
	visit(topics)
	return upstream
}

// TopicsLackingRows returns the reason for each topic of the cluster's stream that lacks rows, because a pipe upstream of it does
// not get them from Kafka.
func TopicsLackingRows(pipes []wire.PipeStatus) map[string]error {
	if !slices.ContainsFunc(pipes, func(p wire.PipeStatus) bool { return lacksKafkaRows(&p) }) {
		return nil
	}
	reasons := map[string]error{}
	for i := range pipes {
		topic := pipes[i].Into
		upstream := UpstreamPipes([]string{topic}, pipes)
		if at := slices.IndexFunc(upstream, lacksKafkaRows); at >= 0 {
			p := upstream[at]
			reasons[topic] = fmt.Errorf("topic %s lacks rows from pipe %s: %s", topic, p.Name, cmp.Or(p.Outage, "its state is "+p.State))
		}
	}
	return reasons
}

// lacksKafkaRows reports whether a pipe should read Kafka, and does not.
func lacksKafkaRows(p *wire.PipeStatus) bool {
	stopped := p.State == tidemill.JobPaused || p.State == tidemill.JobFailed
	return p.Outage != "" || (stopped && p.Step.Kafka != nil)
}
