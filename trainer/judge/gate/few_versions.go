package gate

// This file adapts the choice of the serving version to a job that trains on a complete file and makes only a few versions
// (Config.FewVersions). Such a job makes no versions in the first part of its rows, and its user needs only the last version.

// awaitsLastVersion reports whether the job trains on a complete file (Config.FewVersions), and has not made its last version yet. Until
// then its versions are tested but none is announced as the champion, so serving replicas load one version instead of all.
func (l *Line) awaitsLastVersion() bool { return l.cfg.FewVersions && !l.s.Caught }

// postponeChampionRecord handles a new version while no champion may be announced, because the job's last version does not exist yet.
// l.pending holds the test result that the announcement would cite. If the job's newest version has been chosen to serve,
// postponeChampionRecord discards that result, because later rows will make it out of date.
func (l *Line) postponeChampionRecord() {
	if l.s.Serves == byNewest {
		l.pending = nil
	}
}

// reportAllTestedRows makes the job's final report show the mean losses over all tested rows, not only over those since the champion last
// changed. It does so only if the newest version is serving and beats the constant baseline on those rows.
func (l *Line) reportAllTestedRows() {
	if s := &l.s; s.Serves == byNewest && s.Tested.Newest < s.Tested.Constant {
		s.Means, l.pending = s.Tested, nil
	}
}

// spanFigureOverBacklog makes the served loss of a job with Config.LateVersions cover the last third of its initial backlog. Scoring
// begins only at the job's first version, so a third of the scored rows would be too few. After the backlog's last version, new rows
// replace these as usual.
func (l *Line) spanFigureOverBacklog(e *Offer) {
	if l.s.Caught || (!l.cfg.LateVersions && !l.cfg.FewVersions) {
		return
	}
	for _, w := range []*recentMeanLosses{&l.s.Figures.Fresh, &l.s.Figures.Delayed} {
		w.Span = max(w.Span, float64(e.Examples))
		if e.Last {
			covered := 0.0
			for _, b := range w.blocks() {
				covered += b.Span
			}
			w.Span = min(w.Span, figureShare*covered)
		}
	}
}
