package spec

import (
	"time"

	"github.com/tidemill/tidemill"
)

func serveDefaults(v *tidemill.ServeSpec) {
	setIfZero(&v.MaxBatch, 1024)
	setIfZero(&v.Keep, 2)
}

func rejectServeZeros(v *tidemill.ServeSpec, refuse rejectZeroFunc) {
	refuse("serve.max_batch", v.MaxBatch == 0, 1024, "")
	refuse("serve.keep", v.Keep == 0, 2, "give 1 or more")
}

func (c *checker) checkServeSection() {
	c.requireInRange("serve.max_batch", c.s.Serve.MaxBatch, 1, 1<<20)
	c.requireInRange("serve.keep", c.s.Serve.Keep, 1, 1000)
	if every := c.s.Serve.Every; every < 0 || every > time.Hour {
		c.addProblem("serve.every", "write a time such as 1s, or leave it out", "serve.every must be 0 to 1h, not %v", every)
	}
}
