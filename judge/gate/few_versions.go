package gate

// This file adapts a Line to a job that learns a finished file with few versions (Config.FewVersions). Such a job makes no
// versions in the first part of its rows, and its user waits for the last one.

// awaitsLastVersion reports whether the job makes few versions, and has not made the last of them. Until then the gate
// collects evidence, but writes no champion record, so replicas load one version instead of all.
func (l *Line) awaitsLastVersion() bool { return l.cfg.FewVersions && !l.s.Caught }

// postponeChampionRecord replaces recordPendingTakeover while the gate awaits the last version. If the job's versions have
// taken over, it drops the evidence for that moment, which the later rows outdate.
func (l *Line) postponeChampionRecord() {
	if l.s.Serves == byNewest {
		l.pending = nil
	}
}

// reportAllTestedRows makes the last version's decision give the losses on all tested rows, and not only on those since the
// last takeover. It does so only if these losses explain why the version serves.
func (l *Line) reportAllTestedRows() {
	if s := &l.s; s.Serves == byNewest && s.Tested.Newest < s.Tested.Constant {
		s.Means, l.pending = s.Tested, nil
	}
}

// countUnscoredRows extends the stream of the served loss to a number of trained rows. The served loss then covers the
// last third of the job's rows, and not only a third of those that follow its first version.
func (f *servedLossState) countUnscoredRows(trained int64) {
	for _, w := range []*recentMeanLosses{&f.Fresh, &f.Delayed} {
		w.Span = max(w.Span, float64(trained))
	}
}
