package gate

// completeInterruptedStep writes the champion record that the previous judge still owed when it died. That judge had
// stored a decision, whose state this Line has resumed from. A version that never served is offered again and needs no
// such help, so this runs once, before the first rows or the end.
func (l *Line) completeInterruptedStep() {
	if !l.interrupted {
		return
	}
	l.interrupted = false
	switch {
	case l.last != l.servingVersion():
		l.recordPendingTakeover()
	case l.cfg.LiveUpdates && l.s.Held > 0 && l.allowsLiveUpdates():
		l.publish("a newer version was rejected, so this one serves without live updates until another is accepted")
	}
}
