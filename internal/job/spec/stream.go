package spec

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
)

func (c *checker) checkStreamSection() {
	s := &c.s.Stream
	if s.Topic == "" {
		c.addProblem("stream.topic", "add stream: {topic: NAME}", "the spec names no topic")
	}
	for i, o := range s.Offsets {
		if o < 0 {
			c.addProblem(fmt.Sprintf("stream.offsets[%d]", i), "", "an offset is negative: %d", o)
		}
	}
	if s.Kafka != nil {
		c.checkKafka("stream.kafka", s.Kafka)
	}
	if s.Follow != "" && !c.s.Remembers() {
		c.addProblem("stream.follow", "leave it out", "follow has no meaning without windowed aggregates")
	}
	if s.Offsets != nil {
		if len(s.Offsets) == 0 {
			c.addProblem("stream.offsets", "give one offset per partition, or leave it out", "offsets is empty")
		}
	}
	switch s.From {
	case "": // stream.from is empty only if stream.offsets is set, which takes precedence
	case "earliest", "latest":
	default:
		if _, err := time.Parse(time.RFC3339, s.From); err != nil {
			remedy := "use earliest, latest or a time such as 2024-01-31T00:00:00Z"
			if near := tidemill.Nearest(s.From, []string{"earliest", "latest"}); near != "" {
				remedy = "did you mean " + near + "?"
			}
			c.addProblem("stream.from", remedy, "unknown start %q", s.From)
		}
	}
}
