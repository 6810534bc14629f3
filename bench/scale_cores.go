package bench

import "fmt"

// This file projects the rate of a job on one machine with many cores, by Amdahl's law. scale_projection.go
// explains the method.

// projectedCores lists the core counts of the machines for which rates are projected, in ascending order. A projected job trains one
// batch per core in parallel.
var projectedCores = []int{projectedPartitions, maxScaleNodes}

// rowTimeOnCores estimates the seconds per row that the measured training run p would take on a machine with the given number of cores, and
// names the bottleneck. It assumes that the job's coordinator (the trainer) and the stream server can each use at most trainerCores cores.
func (p *measuredPass) rowTimeOnCores(cores, trainerCores int) (seconds float64, bound string) {
	shared := (p.totalCPU - p.serialCPU) / float64(cores)
	trainer, stream := p.trainerCPU/float64(trainerCores), p.streamCPU/float64(trainerCores)
	seconds = max(p.serialCPU+shared, trainer, stream)
	switch {
	case seconds == trainer:
		return seconds, "the trainer"
	case seconds == stream:
		return seconds, "the stream"
	case p.serialCPU > shared:
		return seconds, "the server's serial work"
	}
	return seconds, "the cores"
}

func resultNameForCores(job string, cores int) string {
	return fmt.Sprintf("projected/job=%s/cores=%d", job, cores)
}

// addResultForCores estimates and records a job's throughput on a machine with the given number of cores. The estimate is based on pass, a
// measured run on one node. That run trained as many batches in parallel as the projected machine has cores. The errors are the same as for
// addResult.
func (p *scaleProjection) addResultForCores(job *scaleProjectionJob, cores int, pass *measuredPass) error {
	if err := p.checkDigest(job, cores, pass.digest); err != nil || pass.serialCPU == 0 {
		return err
	}
	seconds, bound := pass.rowTimeOnCores(cores, p.cfg.TrainerCores)
	p.record(resultNameForCores(job.name, cores), bound, pass.digest, map[string]float64{
		"ns/op": 1e9 * seconds, "rows/s": 1 / seconds, "loss": pass.loss, "machines": 1,
		"cpu-ns/row": 1e9 * pass.totalCPU, "serial-ns/row": 1e9 * pass.serialCPU, "serial-share": pass.serialCPU / pass.totalCPU,
	})
	return nil
}

// addNotesOnCores adds notes to the report on how much faster a job is projected to run on many cores. base is its rate on a single core.
func (p *scaleProjection) addNotesOnCores(job *scaleProjectionJob, base float64) {
	r := p.report
	for _, cores := range projectedCores {
		name := resultNameForCores(job.name, cores)
		bound, projected := p.bounds[name]
		if !projected {
			r.Note(name + ": not projected, because the program does not report its serial time.")
			continue
		}
		rate := r.Median(name, "rows/s")
		r.Note(fmt.Sprintf("%s: %.0f rows/s at a loss of %.4f, %.1f times one node, on one machine with all roles; %.1f %% of the work is serial; bound by %s.",
			name, rate, r.Median(name, "loss"), rate/base, 100*r.Median(name, "serial-share"), bound))
	}
}
